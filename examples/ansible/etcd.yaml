# Rolls out a bundlegen change, or reboots the etcd hosts, over SSH.
#
#   ansible-playbook -i inventory etcd.yaml -e change=out/prod-etcd/2-configure --check
#   ansible-playbook -i inventory etcd.yaml -e change=out/prod-etcd/2-configure
#   ansible-playbook -i inventory etcd.yaml -e change=out/prod-etcd/3-restore -e accept_downtime=true -e snapshot=etcd.db
#   ansible-playbook -i inventory etcd.yaml --tags reboot
#
# The inventory must use the host names of cluster.yaml, and list the members in the group `etcd`.
# The hosts need Python, as for any playbook.
#
# The playbook first verifies the change, by default with `bundlegen verify` against the store in pki/. Take none of
# these variables from the place that the change came from:
#
#   pki              The local directory of the stores, which also have the unlock codes. Default: pki
#   store_key        Without the store, a copy of its store.pub.
#   checksum         The checksum of SHA256SUMS, or at least its first 32 digits. It needs neither the store nor
#                    bundlegen. A change with a ticket requires it: give the one that was approved.
#   skip_approval    If true, a change with a ticket runs without the approved checksum, as in an emergency.
#
# Other optional variables:
#
#   bundlegen        The path of that command, if it is not in PATH.
#   receipts         The local directory for the receipts. Default: receipts
#   unlock_codes     Without the store, the file that `bundlegen unlock-codes --change NAME --file FILE` has written.
#   confirm_backup   If true, you confirm that the store is backed up before a host deletes its copy of the CA key.
#   health_options   More options for `bundlegen-health --before-reboot`, such as --accept-downtime.
#
# The playbook prints the output of each bundle. To hide the skipped tasks, set ANSIBLE_DISPLAY_SKIPPED_HOSTS=false.
#
# A restore or a move-in also needs step.yaml next to this file, and uses these variables:
#
#   accept_downtime  Must be true, because the playbook stops the API servers.
#   snapshot         The plain snapshot, if the change directory has no sealed one, or to use in its place.
#   snapshots        The local directory for a snapshot that the change takes. Default: snapshots
#   transfer_dir     Where the login user can read that snapshot on its host during the transfer. It needs room for a
#                    copy, unless it is on the file system of /root. Default: /var/tmp
#   allowed_signers  The local allowed signers file, if the hosts require a signature.
#   confirm_switch   If true, the playbook does not ask before the step after which a rollback loses writes.
#   start_at_step    The step at which to resume, as the playbook numbers it. CHANGE.md does not count optional steps.

- name: Read the change
  hosts: all
  tags: change
  gather_facts: false
  any_errors_fatal: true
  run_once: true
  vars:
    control_planes: "{{ record.hosts | selectattr('role', 'defined') | selectattr('role', 'eq', 'control-plane') | list }}"
    edited_fields: "{{ record.differences | default([]) | map(attribute='field') | list }}"
    operation: "{{ record.operation }}"
    pki_dir: "{{ pki | default('pki') | realpath }}"
    store: "{{ pki_dir }}/{{ record.cluster }}"
    bundlegen_command: "{{ bundlegen | default('bundlegen') }}"
  tasks:
    - name: Require a change directory
      ansible.builtin.assert:
        that:
          - change is defined
          - (change ~ '/change.json') | realpath is file
          - (change ~ '/SHA256SUMS') | realpath is file
        fail_msg: Name a change directory with -e change=out/CLUSTER/CHANGE, or select the reboot with --tags reboot.
        quiet: true

    # Both files are read only once, so what is verified below is what the playbook uses, even if they change meanwhile.
    # Base64 keeps Ansible from interpreting them.
    - name: Load the files to verify
      ansible.builtin.set_fact:
        change_dir: "{{ change | realpath }}"
        encoded_sums: "{{ lookup('ansible.builtin.file', (change ~ '/SHA256SUMS') | realpath, rstrip=false) | b64encode }}"
        encoded_record: "{{ lookup('ansible.builtin.file', (change ~ '/change.json') | realpath, rstrip=false) | b64encode }}"

    - name: Compare change.json with SHA256SUMS
      ansible.builtin.assert:
        that: (encoded_record | b64decode | hash('sha256') ~ '  change.json') in (encoded_sums | b64decode).splitlines()
        fail_msg: "{{ change }}/change.json does not match SHA256SUMS. Nothing was changed. Get an intact copy of the change."
        quiet: true

    # The message does not have the actual checksum, which someone would paste in place of the approved one.
    - name: Compare SHA256SUMS with the given checksum
      ansible.builtin.assert:
        that:
          - checksum | string | trim | length >= 32
          - (encoded_sums | b64decode | hash('sha256')).startswith(checksum | string | trim | lower)
        fail_msg: >-
          {{ change }} does not have the given checksum, of which at least 32 digits are needed. Nothing was changed.
          If you have typed it correctly, this is another change, or it was altered or built again.
        quiet: true
      when: checksum is defined

    # A change with the right checksum may have been withdrawn since, which only the store knows.
    - name: Look for the store of a change that the checksum has verified
      ansible.builtin.set_fact:
        has_history: "{{ (pki_dir ~ '/' ~ (encoded_record | b64decode | from_json).cluster ~ '/changes.jsonl') is file }}"
      when: checksum is defined

    - name: Verify the change with bundlegen
      when: checksum is undefined or store_key is defined or has_history | bool
      block:
        - name: Run bundlegen verify
          ansible.builtin.command:
            argv: >-
              {{ [bundlegen_command, 'verify', change_dir, '--json']
                 + (['--pki', pki_dir] if pki is defined else [])
                 + (['--store-key', store_key | realpath] if store_key is defined else []) }}
            chdir: "{{ '.' | realpath }}"
          register: verification
          failed_when: false
          changed_when: false
          check_mode: false
          delegate_to: localhost
          become: false
          # The variable takes precedence over the inventory.
          vars: &as_local_user
            ansible_become: false

        - name: Require that the change has passed
          ansible.builtin.fail:
            msg: >-
              {%- if verification.stdout | default('') == '' -%}
                {{ verification.stderr | default('', true) or 'Cannot run bundlegen. Name it with -e bundlegen=PATH.' }}
              {%- else -%}
                {%- set output = verification.stdout | from_json -%}
                {{ change }} has failed verification:
                {%- for finding in output.results | default([]) | map(attribute='findings') | flatten if finding.fatal -%}
                  {{ ' ' ~ finding.where }}: {{ finding.sentence }}.
                {%- endfor -%}
                {%- for error in output.errors | default([]) %} {{ error.message }}.{% endfor -%}
              {%- endif %} Nothing was changed.
          when: verification.rc | default(1) != 0

        # Anyone can build a change that is consistent in itself.
        - name: Require that the store has vouched for the loaded files
          ansible.builtin.assert:
            that:
              - (verification.stdout | from_json).results[0].vouchedBy is not none
              - (verification.stdout | from_json).results[0].checksum == encoded_sums | b64decode | hash('sha256')
            fail_msg: >-
              No store in {{ pki_dir }} vouches for {{ change }}. Nothing was changed. Add -e pki=DIR,
              -e store_key=FILE with a copy of store.pub, or -e checksum=CHECKSUM.
            quiet: true

    - name: Read change.json
      ansible.builtin.set_fact:
        record: "{{ encoded_record | b64decode | from_json }}"

    - name: Require the approved checksum of a change with a ticket
      ansible.builtin.assert:
        that: checksum is defined or skip_approval | default(false) | bool
        fail_msg: >-
          This change has the ticket {{ record.ticket.id }}. Nothing was changed. Add -e checksum=APPROVED, with the
          checksum in the ticket. In an emergency, add -e skip_approval=true instead.
        quiet: true
      when: record.ticket.id | default('') != '' and not ansible_check_mode

    - name: Require the steps
      ansible.builtin.assert:
        that: record.procedure is defined
        fail_msg: change.json has no steps. Delete this change directory, and repeat the command that built it.
        quiet: true

    # Since ansible-core 2.19, a template returns a list only if it outputs nothing else, not even an empty string.
    - name: Number the steps
      ansible.builtin.set_fact:
        is_restore: "{{ operation == 'restore' }}"
        steps: >-
          {%- set steps = [] -%}
          {%- for part in ['preparation', 'implementation', 'verification'] -%}
            {%- for step in record.procedure[part] -%}
              {%- set title = (steps | length + 1) ~ '. ' ~ step.description -%}
              {%- set _ = steps.append(step | combine({'part': part, 'number': steps | length + 1, 'title': title})) -%}
            {%- endfor -%}
          {%- endfor -%}
          {{ steps }}

    - name: Show the steps
      ansible.builtin.debug:
        msg: "{{ steps | map(attribute='title') | list }}"

    # The bundles check what the step prepare-hosts lists. Other tasks cover the approval, the codes and the backup.
    - name: Find the steps that the playbook does not do
      ansible.builtin.set_fact:
        manual_steps: >-
          {%- set manual = [] -%}
          {%- for step in steps if step.kind not in ['prepare-hosts', 'trust-signers', 'verify-approval', 'unlock-codes',
                                                    'back-up-store'] -%}
            {%- if is_restore -%}
              {%- set action = step.actions[0] -%}
              {%- set is_done = step.place in ['workstation', 'host']
                    and (action.command or action.copyFiles or action.copySnapshot) -%}
            {%- else -%}
              {%- set is_done = step.bundleVerb in ['preflight', 'install'] and not step.bundleOptions
                    or step.kind in ['verify-files', 'copy-files', 'join-parts', 'write-verifier', 'verify-checksums',
                                     'wait-for-members'] -%}
            {%- endif -%}
            {%- if not is_done -%}
              {%- set _ = manual.append(step) -%}
            {%- endif -%}
          {%- endfor -%}
          {{ manual }}
        host_names: >-
          {{ (steps if is_restore else steps | selectattr('bundleVerb', 'eq', 'install'))
             | selectattr('place', 'eq', 'host') | map(attribute='actions') | flatten | map(attribute='host')
             | unique | list }}

    - name: Refuse a change that needs other steps
      ansible.builtin.fail:
        msg: "{{ item.reason }} Nothing was changed. Follow {{ change }}/CHANGE.md instead."
      when: item.applies | bool
      vars:
        # A manual step can wait until the end if the playbook changes nothing after it.
        last_number: >-
          {{ steps | selectattr('part', 'eq', 'implementation') | reject('in', manual_steps) | map(attribute='number')
             | list | last | default(0) }}
        blocking_steps: "{{ manual_steps | selectattr('number', 'lt', last_number | int) | map(attribute='title') | list }}"
      loop_control:
        label: "{{ item.name }}"
      loop:
        - name: operation
          applies: >-
            {{ record.format != 1 or not is_restore and operation not in ['create', 'configure', 'renew', 'upgrade', 'add'] }}
          reason: "The operation {{ operation }} needs steps before or between the bundles."
        - name: manual steps
          applies: "{{ blocking_steps | length > 0 }}"
          reason: "The playbook cannot do these steps: {{ blocking_steps | join(' ') }}"
        - name: packages
          applies: "{{ 'kubernetesVersion' in edited_fields and not record.binaries | default([]) }}"
          reason: Each host needs new kubelet and kubeadm packages immediately before its bundle runs.
        - name: control planes
          applies: >-
            {{ not is_restore and control_planes | length > 0
               and (operation != 'renew' or control_planes | rejectattr('after') | list | length > 0) }}
          reason: The control planes need further commands after their bundles.

    - name: Require every host of the change
      ansible.builtin.assert:
        that: host_names is subset(ansible_play_hosts_all)
        fail_msg: >-
          These hosts are not in the inventory, or are excluded by --limit:
          {{ host_names | difference(ansible_play_hosts_all) | join(', ') }}. Nothing was changed.
        quiet: true

    - name: Require the file with the unlock codes
      ansible.builtin.assert:
        that: unlock_codes | realpath is file
        fail_msg: There is no file {{ unlock_codes }}. Nothing was changed.
        quiet: true
      when: unlock_codes is defined

    # Each host gets only its own code. A change that was built before version 0.11 uses the first one.
    # In a file for several clusters, each line starts with the cluster's name.
    - name: Read the unlock codes
      ansible.builtin.set_fact:
        code_by_host: >-
          {%- set codes = {} -%}
          {%- set lines = lookup('ansible.builtin.file', unlock_codes | realpath).splitlines()
                if unlock_codes is defined else [] -%}
          {%- set has_clusters = lines | select('match', '[^A-Za-z0-9]*CLUSTER[^A-Z]+HOST') | list | length > 0 -%}
          {%- set cluster = '[^a-z0-9]*' ~ record.cluster | regex_escape ~ '[^A-Za-z0-9.-]+' -%}
          {%- for host in record.hosts if record.sealed or host.unlockCode | default('') -%}
            {%- set number = host.unlockCodeNumber | default(0) | int -%}
            {%- set file = store ~ '/unlock/' ~ host.name ~ ('@' ~ number if number else '') -%}
            {%- set name = host.name | regex_escape ~ '[^a-z0-9.-]' -%}
            {%- set own_lines = lines | select('match', cluster ~ name) | map('regex_replace', '^' ~ cluster, '') | list
                  or ([] if has_clusters else lines | select('match', '[^a-z0-9]*' ~ name) | list) -%}
            {%- if own_lines or file is file -%}
              {%- set _ = codes.update({host.name: own_lines | join(' ') or lookup('ansible.builtin.file', file)}) -%}
            {%- endif -%}
          {%- endfor -%}
          {{ codes }}
      no_log: true

    - name: Require the codes that the hosts will ask for
      ansible.builtin.fail:
        msg: >-
          These hosts need their unlock codes, which are not in {{ unlock_codes | default(store) }}:
          {{ lacking_hosts | join(', ') }}. Name the directory of the stores with -e pki=DIR. Or write the codes to a file
          with `bundlegen unlock-codes {{ record.cluster }} --change {{ record.change }} --file FILE`, and add
          -e unlock_codes=FILE. Nothing was changed.
      vars:
        lacking_hosts: >-
          {%- set names = [] -%}
          {%- for host in record.hosts if host.name not in code_by_host
                and host.unlockCode | default('needed' if record.sealed else '') == 'needed' -%}
            {%- set _ = names.append(host.name) -%}
          {%- endfor -%}
          {{ names }}
      # If only the snapshot is sealed, the plain one needs no code.
      when: lacking_hosts | length > 0 and (record.sealed or snapshot is not defined)

    - name: Require a current backup, because a host will delete its copy of the CA key
      when: record.caKeyLeaves | default('') != '' and not confirm_backup | default(false) | bool and not ansible_check_mode
      block:
        - name: Ask whether the store has changed since its last backup
          ansible.builtin.command:
            argv: ["{{ bundlegen_command }}", backup, --check, "{{ record.cluster }}", --pki, "{{ pki_dir }}"]
            chdir: "{{ '.' | realpath }}"
          register: backup_check
          failed_when: false
          changed_when: false
          delegate_to: localhost
          become: false
          vars: *as_local_user

        - name: Refuse to continue without a backup
          ansible.builtin.fail:
            msg: >-
              {{ record.caKeyLeaves }} will delete its copy of the CA key, and {{ store }} has no current backup.
              Nothing was changed. Run `bundlegen backup ~/{{ record.cluster }}.backup`, and copy that file to another
              machine. If the store is elsewhere or is backed up in another way, add -e confirm_backup=true.
          when: backup_check.rc | default(1) != 0

    - name: Put the hosts in the order of the steps
      ansible.builtin.add_host:
        name: "{{ item }}"
        groups: bundlegen_change
      loop: "{{ host_names }}"
      changed_when: false

# Running a bundle's preflight checks would mean copying its private keys to the host, so --check only reads.
- name: Find the hosts on which the change is pending
  hosts: bundlegen_change
  tags: change
  gather_facts: false
  become: true
  tasks:
    - name: Skip this play without --check
      ansible.builtin.meta: end_play
      when: not ansible_check_mode

    - name: Compare the installed bundle with that of the change
      ansible.builtin.stat:
        path: /var/lib/bundlegen/{{ record.cluster }}/bundle/MANIFEST
        checksum_algorithm: sha256
      register: manifest
      changed_when: >-
        manifest.stat.checksum | default('') not in [item.payloadDigest] + item.earlierPayloadDigests | default([])
      loop: "{{ record.hosts | selectattr('name', 'eq', inventory_hostname) | list }}"
      loop_control:
        label: "{{ item.bundle }}"

- name: Roll out the change
  hosts: bundlegen_change
  tags: change
  gather_facts: false
  become: true
  serial: 1
  any_errors_fatal: true
  vars:
    host: "{{ record.hosts | selectattr('name', 'eq', inventory_hostname) | first }}"
    earlier_hosts: "{{ host_names[:host_names.index(inventory_hostname)] }}"
    work_dir: /root/bundlegen-change
    apply_command: /usr/local/sbin/bundlegen-apply
    transfer_files: >-
      {{ [host.bundle, 'SHA256SUMS']
         + (['SHA256SUMS.store.sig'] if record.signingKeys | default([]) else [])
         + (['SHA256SUMS.sig'] if record.signed else [])
         + ([record.payload.file] if needs_payload | bool else []) }}
    # If the change directory lacks the file, the bundle looks for it on the host.
    needs_payload: >-
      {{ record.payload | default(none) is not none
         and (change_dir ~ '/' ~ record.payload.file) is file
         and host['items'] | selectattr('place', 'eq', 'file') | list | length > 0 }}
  tasks:
    - name: Skip this play with --check or for a restore
      ansible.builtin.meta: end_play
      when: ansible_check_mode or is_restore

    # Some versions of Ansible continue after an unreachable host despite any_errors_fatal (ansible/ansible#82834).
    - name: Require that the earlier hosts have run their bundles
      ansible.builtin.assert:
        that: earlier_hosts | map('extract', hostvars) | selectattr('has_run_bundle', 'undefined') | list == []
        quiet: true

    - name: Run the bundle
      block:
        - name: Create a private directory
          ansible.builtin.file:
            path: "{{ work_dir }}"
            state: directory
            mode: "0700"
          changed_when: false

        - name: Copy the files
          ansible.builtin.copy:
            src: "{{ change_dir }}/{{ item }}"
            dest: "{{ work_dir }}/{{ item }}"
            mode: "0600"
          loop: "{{ transfer_files }}"
          # A bundle contains private keys, which --diff must not print.
          diff: false
          changed_when: false

        # The bundle verifies the payload.
        - name: Verify the checksum of the bundle
          ansible.builtin.command:
            argv: [sha256sum, --check]
            stdin: "{{ host.sha256 }}  {{ host.bundle }}"
            chdir: "{{ work_dir }}"
          changed_when: false

        - &find_verifier
          name: Find out whether the host has bundlegen-apply, and whose signature that requires
          ansible.builtin.command:
            argv: [grep, "^readonly SIGNER='[^']", /usr/local/sbin/bundlegen-apply]
          # grep exits with 1 if the signature is that of the store, and with 2 if there is no such file.
          register: verifier
          failed_when: false
          changed_when: false

        - name: Refuse to run a signed bundle without verifying it
          ansible.builtin.assert:
            that: verifier.rc == 0 or not record.signer | default('')
            fail_msg: This host has no bundlegen-apply yet. Verify and run its first signed bundle as CHANGE.md describes.
            quiet: true

        - name: Install
          ansible.builtin.command:
            argv:
              - "{{ apply_command if verifier.rc == 0 or (verifier.rc == 1 and host.hasVerifier) else 'sh' }}"
              - "{{ host.bundle }}"
            stdin: "{{ code_by_host[inventory_hostname] | default(omit) }}"
            chdir: "{{ work_dir }}"
          register: install
          changed_when: "'Already installed; nothing changed' not in install.stdout"
          # no_log hides the unlock code, but would also hide the reason for a failure.
          no_log: true
          failed_when: false

        - name: Show the output of the bundle
          ansible.builtin.debug:
            msg: "{{ install.stdout_lines | default([]) + install.stderr_lines | default([]) }}"

        - name: Require that the bundle has succeeded
          ansible.builtin.fail:
            msg: The bundle has exited with status {{ install.rc | default('unknown') }}.
          when: install.rc | default(1) != 0

        - name: Allow the next host to start
          ansible.builtin.set_fact:
            has_run_bundle: true

      always:
        - name: Delete the bundle
          ansible.builtin.file:
            path: "{{ work_dir }}"
            state: absent
          changed_when: false

        - &list_receipts
          name: List the receipts
          ansible.builtin.find:
            paths: /var/lib/bundlegen/{{ record.cluster }}/receipts
            patterns: "*.json"
          register: host_receipts

        - &fetch_receipts
          name: Fetch the new receipts
          ansible.builtin.fetch:
            src: "{{ item }}"
            dest: "{{ local_dir }}/"
            flat: true
          vars:
            local_dir: "{{ receipts | default('receipts') | realpath }}/{{ record.cluster }}/{{ inventory_hostname }}"
          loop: "{{ host_receipts.files | map(attribute='path') | sort }}"
          when: (local_dir ~ '/' ~ item | basename) is not file

- name: Restore the cluster
  hosts: bundlegen_change
  tags: change
  gather_facts: false
  become: true
  any_errors_fatal: true
  vars:
    work_dir: /root/bundlegen-change
    snapshot_dir: "{{ snapshots | default('snapshots') | realpath }}/{{ record.cluster }}"
    started_file: "{{ receipts | default('receipts') | realpath }}/.{{ record.cluster }}-{{ record.hosts[0].sha256[:16] }}"
    # A batch is a step, or the part of a step that one host does while the others wait.
    batches: >-
      {%- set batches = [] -%}
      {%- for step in steps | reject('in', manual_steps)
            if step.kind not in ['prepare-hosts', 'verify-approval', 'unlock-codes', 'back-up-store']
            and step.number >= start_at_step | default(1) | int -%}
        {%- for actions in ([step.actions] if step.parallel else step.actions | batch(1) | list) -%}
          {%- set asks = step.pointOfNoReturn and loop.first -%}
          {%- set _ = batches.append(step | combine({'actions': actions, 'pointOfNoReturn': asks})) -%}
        {%- endfor -%}
      {%- endfor -%}
      {{ batches }}
  tasks:
    - name: Skip this play with --check or for another change
      ansible.builtin.meta: end_play
      when: ansible_check_mode or not is_restore

    - *find_verifier

    - name: Require the variables of a restore
      ansible.builtin.fail:
        msg: "{{ item.reason }} Nothing was changed."
      when: item.applies | bool
      run_once: true
      loop_control:
        label: "{{ item.name }}"
      loop:
        - name: accept_downtime
          applies: "{{ not accept_downtime | default(false) | bool }}"
          reason: This change stops the API servers. To accept that, add -e accept_downtime=true.
        - name: snapshot
          applies: >-
            {{ record.snapshot != '' and not (snapshot | default(change_dir ~ '/snapshot.sealed') | realpath) is file }}
          reason: Name the snapshot that the change was built for with -e snapshot=FILE.
        - name: allowed_signers
          applies: >-
            {{ (record.signer != '' or host_names | map('extract', hostvars, ['verifier', 'stdout']) is any)
               and not (allowed_signers | default('.') | realpath) is file }}
          reason: The hosts require a signature. Name your allowed signers file with -e allowed_signers=FILE.
        - name: start_at_step
          applies: "{{ started_file is file and start_at_step is undefined }}"
          reason: >-
            An earlier run began this change, and starting over would stop the API servers again. Say where to
            continue with -e start_at_step=NUMBER.

    # The commands in change.json run as root, so they need the same signature as the bundles.
    - name: Verify the signature of change.json
      ansible.builtin.command:
        cmd: >-
          ssh-keygen -Y verify -f {{ allowed_signers | realpath | quote }} -I {{ record.signer | quote }} -n bundlegen
          -s SHA256SUMS.sig
        stdin: "{{ encoded_sums | b64decode }}"
        stdin_add_newline: false
        chdir: "{{ change_dir }}"
      when: allowed_signers is defined
      delegate_to: localhost
      become: false
      run_once: true
      changed_when: false

    - name: Verify the checksum of the snapshot
      ansible.builtin.stat:
        path: "{{ snapshot | realpath }}"
        checksum_algorithm: sha256
      register: snapshot_file
      failed_when: snapshot_file.stat.checksum != record.snapshot
      when: record.snapshot != '' and snapshot is defined
      delegate_to: localhost
      become: false
      run_once: true

    - name: Create a private directory
      ansible.builtin.file:
        path: "{{ work_dir }}"
        state: directory
        mode: "0700"
      changed_when: false

    - name: Follow the steps
      ansible.builtin.include_tasks: step.yaml
      loop: "{{ batches }}"
      loop_control:
        loop_var: step
        label: "{{ step.title }}"

    # After a failure the files stay, because resuming and rolling back need them.
    - name: Delete the bundle and the snapshot
      ansible.builtin.file:
        path: "{{ work_dir }}"
        state: absent
      changed_when: false

    - *list_receipts
    - *fetch_receipts

- name: Verify the change
  hosts: bundlegen_change
  tags: change
  gather_facts: false
  become: true
  any_errors_fatal: true
  tasks:
    - name: Skip this play with --check
      ansible.builtin.meta: end_play
      when: ansible_check_mode

    - name: Check the health of the cluster
      ansible.builtin.command: /usr/local/sbin/bundlegen-health --cluster --wait 60
      when: inventory_hostname in record.members | default(record.hosts, true) | map(attribute='name')
      changed_when: false

    - name: Show what is left to do
      ansible.builtin.debug:
        msg: >-
          {{ [
            'Import the receipts: bundlegen reconcile %s %s --pki %s'
              | format(change_dir | dirname | quote, (receipts | default('receipts') ~ '/' ~ record.cluster) | quote,
                       pki | default('pki') | quote)
          ] + manual_steps | map(attribute='description') | map('regex_replace', '^', 'See CHANGE.md: ') | list + ([
            'The snapshot in %s contains all Secrets. Protect or delete it.' | format(snapshots | default('snapshots'))
          ] if is_restore and not record.snapshot else []) + [
            'Back up the store, and copy the file to another machine: bundlegen backup ~/%s.backup' | format(record.cluster)
          ] }}
      run_once: true

- name: Reboot the etcd hosts
  hosts: etcd
  tags: [never, reboot]
  gather_facts: false
  become: true
  serial: 1
  any_errors_fatal: true
  tasks:
    - name: Require that the earlier hosts are back
      ansible.builtin.assert:
        that: earlier_hosts | map('extract', hostvars) | selectattr('is_back', 'undefined') | list == []
        quiet: true
      vars:
        earlier_hosts: "{{ ansible_play_hosts_all[:ansible_play_hosts_all.index(inventory_hostname)] }}"

    - name: Check that this host would come back, and that the cluster can spare it
      ansible.builtin.command: >-
        /usr/local/sbin/bundlegen-health --before-reboot {{ health_options | default('') }}
        {{ '--ignore lock' if ansible_check_mode else '' }}
      changed_when: false
      check_mode: false

    - name: Reboot
      ansible.builtin.reboot:
        reboot_command: systemctl reboot

    - name: Wait until all members are healthy
      ansible.builtin.command: /usr/local/sbin/bundlegen-health --cluster --wait 300
      changed_when: false

    - name: Allow the next host to start
      ansible.builtin.set_fact:
        is_back: true
