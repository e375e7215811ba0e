# Rolls out a bundlegen change, or reboots the etcd hosts, over SSH and one host at a time.
#
#   ansible-playbook -i inventory etcd.yaml -e change=out/prod-etcd/2-configure
#   ansible-playbook -i inventory etcd.yaml --tags reboot
#
# The inventory must use the host names of cluster.yaml, and list the members in the group `etcd`.
# The hosts need Python, as for any playbook. Optional variables:
#
#   receipts        The local directory for the receipts. Default: receipts
#   health_options  More options for `bundlegen-health --before-reboot`, such as --accept-downtime.

- name: Check that the change needs nothing but its bundles
  hosts: all
  tags: change
  gather_facts: false
  any_errors_fatal: true
  run_once: true
  vars:
    host_names: "{{ record.hosts | map(attribute='name') | list }}"
    control_planes: "{{ record.hosts | selectattr('role', 'defined') | selectattr('role', 'eq', 'control-plane') | list }}"
    edited_fields: "{{ record.differences | default([]) | map(attribute='field') | list }}"
    operation: "{{ record.operation | default('create') }}"
  tasks:
    - name: Require a change directory
      ansible.builtin.assert:
        that: change is defined and (change ~ '/change.json') | realpath is file
        fail_msg: Name a change directory with -e change=out/CLUSTER/CHANGE, or select the reboot with --tags reboot.
        quiet: true

    - name: Read change.json
      ansible.builtin.set_fact:
        change_dir: "{{ change | realpath }}"
        record: "{{ lookup('ansible.builtin.file', (change ~ '/change.json') | realpath) | from_json }}"

    - name: Refuse a change that needs other steps
      ansible.builtin.fail:
        msg: "{{ item.reason }} Nothing was changed. Follow {{ change }}/CHANGE.md instead."
      when: item.applies | bool
      loop_control:
        label: "{{ item.name }}"
      loop:
        - name: operation
          applies: "{{ record.format != 1 or operation not in ['create', 'configure', 'renew', 'upgrade', 'add'] }}"
          reason: "The operation {{ operation }} needs steps before or between the bundles."
        - name: sealed
          applies: "{{ record.sealed }}"
          reason: The bundles are sealed, so each one asks for its unlock code.
        - name: packages
          applies: "{{ 'kubernetesVersion' in edited_fields and not record.binaries | default([]) }}"
          reason: Each host needs new kubelet and kubeadm packages immediately before its bundle runs.
        - name: control planes
          applies: >-
            {{ control_planes | length > 0
               and (operation != 'renew' or control_planes | rejectattr('after') | list | length > 0) }}
          reason: The control planes need kubeadm commands after their bundles.

    - name: Require every host of the change
      ansible.builtin.assert:
        that: host_names is subset(ansible_play_hosts_all)
        fail_msg: >-
          These hosts are not in the inventory, or are excluded by --limit:
          {{ host_names | difference(ansible_play_hosts_all) | join(', ') }}. Nothing was changed.
        quiet: true

    - name: Put the hosts in the order of change.json
      ansible.builtin.add_host:
        name: "{{ item }}"
        groups: bundlegen_change
      loop: "{{ host_names }}"
      changed_when: false

- name: Roll out the change
  hosts: bundlegen_change
  tags: change
  gather_facts: false
  become: true
  serial: 1
  any_errors_fatal: true
  vars:
    host: "{{ record.hosts | selectattr('name', 'eq', inventory_hostname) | first }}"
    earlier_hosts: "{{ (record.hosts | map(attribute='name') | list)[:record.hosts.index(host)] }}"
    work_dir: /root/bundlegen-change
    apply_command: /usr/local/sbin/bundlegen-apply
    transfer_files: >-
      {{ [host.bundle, 'SHA256SUMS']
         + (['SHA256SUMS.sig'] if record.signed else [])
         + ([record.images.file] if record.images | default(none) else [])
         + ([record.payload.file] if needs_payload | bool else []) }}
    # If the change directory lacks the file, the bundle looks for it on the host.
    needs_payload: >-
      {{ record.payload | default(none) is not none
         and (change_dir ~ '/' ~ record.payload.file) is file
         and host['items'] | selectattr('place', 'eq', 'file') | list | length > 0 }}
  tasks:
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

        - name: Verify the checksum of the bundle
          ansible.builtin.command:
            argv: [sha256sum, --check]
            stdin: "{{ host.sha256 }}  {{ host.bundle }}"
            chdir: "{{ work_dir }}"
          changed_when: false

        - name: Find out whether the host requires a signature
          ansible.builtin.stat:
            path: "{{ apply_command }}"
          register: verifier

        - name: Refuse to run a signed bundle without verifying it
          ansible.builtin.assert:
            that: verifier.stat.exists or not record.signer | default('')
            fail_msg: This host has no bundlegen-apply yet. Verify and run its first signed bundle as CHANGE.md describes.
            quiet: true

        - name: Install
          ansible.builtin.command:
            argv: ["{{ apply_command if verifier.stat.exists else 'sh' }}", "{{ host.bundle }}"]
            chdir: "{{ work_dir }}"
          register: install
          changed_when: "'Already installed; nothing changed' not in install.stdout"

        - name: Allow the next host to start
          ansible.builtin.set_fact:
            has_run_bundle: true

      always:
        - name: Delete the bundle
          ansible.builtin.file:
            path: "{{ work_dir }}"
            state: absent
          changed_when: false

        - name: List the receipts
          ansible.builtin.find:
            paths: /var/lib/bundlegen/{{ record.cluster }}/receipts
            patterns: "*.json"
          register: host_receipts

        - name: Fetch the new receipts
          ansible.builtin.fetch:
            src: "{{ item }}"
            dest: "{{ local_dir }}/"
            flat: true
          vars:
            local_dir: "{{ receipts | default('receipts') | realpath }}/{{ record.cluster }}/{{ inventory_hostname }}"
          loop: "{{ host_receipts.files | map(attribute='path') | sort }}"
          when: (local_dir ~ '/' ~ item | basename) is not file

- name: Verify the change
  hosts: bundlegen_change
  tags: change
  gather_facts: false
  become: true
  any_errors_fatal: true
  tasks:
    - name: Check the health of the cluster
      ansible.builtin.command: /usr/local/sbin/bundlegen-health --cluster --wait 60
      when: inventory_hostname in record.members | default(record.hosts, true) | map(attribute='name')
      changed_when: false

    - name: Show what is left to do
      ansible.builtin.debug:
        msg: >-
          {{ [
            'Import the receipts: bundlegen reconcile %s %s --pki pki'
              | format(change_dir | dirname | quote, (receipts | default('receipts') ~ '/' ~ record.cluster) | quote)
          ] + ([
            'Update the API servers as the section "Post-change verification" of CHANGE.md describes.'
          ] if record.operation | default('create') in ['create', 'renew', 'add']
               and not record.controlPlanes | default([]) else []) }}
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
      ansible.builtin.command: /usr/local/sbin/bundlegen-health --before-reboot {{ health_options | default('') }}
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
