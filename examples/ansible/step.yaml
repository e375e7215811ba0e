# The tasks with which etcd.yaml carries out one step of a restore, as change.json describes it. Not a playbook.

# Some versions of Ansible continue after an unreachable host despite any_errors_fatal (ansible/ansible#82834).
- name: Step {{ step.title }}
  ansible.builtin.assert:
    that: ansible_play_hosts | length == host_names | length
    fail_msg: A host has failed. After the repair, add -e start_at_step with the number of the step that failed.
    quiet: true
  run_once: true

- name: Work on the workstation
  delegate_to: localhost
  become: false
  run_once: true
  block:
    - name: Note that the downtime has begun
      ansible.builtin.shell: mkdir -p {{ started_file | dirname | quote }} && touch {{ started_file | quote }}
      when: step.part != 'preparation' and started_file is not file
      changed_when: false

    - name: Ask before the point of no return
      when: step.pointOfNoReturn and not confirm_switch | default(false) | bool
      block:
        # If the output goes to a pipe, such as that of tee, Ansible prints a prompt only after it has been answered.
        - name: Warn of the point of no return
          ansible.builtin.debug:
            msg: A ROLLBACK AFTER THIS STEP LOSES WRITES. Type yes to continue.

        - name: Wait for the answer
          ansible.builtin.pause:
            prompt: Type yes to continue
          register: answer

    # Without a terminal, the question is skipped and the answer is empty.
    - name: Stop before the point of no return
      ansible.builtin.fail:
        msg: >-
          THE API SERVERS ARE STILL STOPPED. To continue, add -e start_at_step={{ step.number }} -e confirm_switch=true.
          To go back, follow the rollback plan in CHANGE.md, in {{ work_dir }} on the hosts.
      when: answer is not skipped and answer.user_input | default('') != 'yes'

    - name: Run the command on the workstation
      ansible.builtin.shell:
        cmd: "{{ step.actions[0].command }}"
        chdir: "{{ change_dir }}"
      register: local_result
      failed_when: local_result.rc not in step.exitCodes
      changed_when: false
      when: step.place == 'workstation'

    - name: Create a private directory for the snapshot
      ansible.builtin.file:
        path: "{{ snapshot_dir }}"
        state: directory
        mode: "0700"
      changed_when: false
      when: step.actions[0].fetchFiles | length > 0

- name: Work on the hosts
  when: inventory_hostname in step.actions | map(attribute='host')
  vars:
    host_action: "{{ step.actions | selectattr('host', 'eq', inventory_hostname) | first | default(step.actions[0]) }}"
  block:
    - name: Copy the trusted signing keys
      ansible.builtin.copy:
        src: "{{ allowed_signers | realpath }}"
        dest: /root/allowed_signers
        mode: "0600"
      when: step.kind == 'trust-signers'

    - name: Copy the files
      ansible.builtin.copy:
        src: "{{ change_dir }}/{{ item }}"
        dest: "{{ work_dir }}/{{ item }}"
        mode: "0600"
      loop: "{{ host_action.copyFiles }}"
      # If the change directory lacks the payload file, the bundle looks for it on the host.
      when: (change_dir ~ '/' ~ item) is file and (item != 'snapshot.sealed' or snapshot is not defined)
      # A bundle contains private keys, which --diff must not print.
      diff: false
      changed_when: false

    - name: Copy the snapshot
      ansible.builtin.copy:
        src: "{{ snapshot | realpath if record.snapshot else snapshot_dir ~ '/' ~ host_action.copySnapshot }}"
        dest: "{{ work_dir }}/{{ host_action.copySnapshot }}"
        mode: "0600"
      when: host_action.copySnapshot != '' and (snapshot is defined or not record.snapshot)
      diff: false
      changed_when: false

    # The files may have changed since the change was verified. The bundle verifies the payload and the snapshot.
    - name: Verify the checksum of the bundle
      ansible.builtin.command:
        argv: [sha256sum, --check]
        stdin: "{{ host.sha256 }}  {{ host.bundle }}"
        chdir: "{{ work_dir }}"
      vars:
        host: "{{ record.hosts | selectattr('name', 'eq', inventory_hostname) | first }}"
      changed_when: false
      when: step.bundleVerb != ''

    - name: Run the command of step {{ step.number }}
      ansible.builtin.shell:
        cmd: "{{ host_action.command }}"
        stdin: "{{ code_by_host[inventory_hostname] | default(omit) if step.bundleVerb != '' else omit }}"
        chdir: "{{ work_dir }}"
      register: result
      # no_log hides the unlock code, but would also hide the reason for a failure.
      no_log: true
      failed_when: false
      changed_when: step.part == 'implementation'
      when: host_action.command | default('', true) != ''

    # The operator needs the warnings, and the state of the members before the point of no return.
    - name: Show the output of step {{ step.number }}
      ansible.builtin.debug:
        msg: "{{ (result.stdout_lines + result.stderr_lines) | reject('match', ' +ok ') | list }}"
      when: result.stdout | default('') ~ result.stderr | default('') != ''

    - name: Require the success of step {{ step.number }}
      ansible.builtin.fail:
        msg: The command has exited with status {{ result.rc | default('unknown') }}.
      when: result is not skipped and result.rc | default(-1) not in step.exitCodes

    # With `become`, the fetch module needs eight times a file's size in memory. Without it, the file is streamed, so
    # the login user gets to read it in a private directory. The variable takes precedence over the inventory.
    - name: Fetch the files as the login user
      when: host_action.fetchFiles | length > 0
      block:
        - name: Identify the login user
          ansible.builtin.command: id -u
          vars:
            ansible_become: false
          register: login_user
          changed_when: false

        - name: Create a private directory for the transfer
          ansible.builtin.tempfile:
            state: directory
            path: "{{ transfer_dir | default('/var/tmp') }}"
            prefix: bundlegen-fetch.
          register: transfer
          changed_when: false

        # A hard link takes neither time nor space. The files stay root's, and only their directories protect them.
        - name: Let the login user read the files
          ansible.builtin.shell:
            cmd: |
              set -e
              target={{ transfer.path | quote }}
              for file in {{ host_action.fetchFiles | map('quote') | join(' ') }}; do
                ln -- "$file" "$target/" 2> /dev/null || cp -- "$file" "$target/"
              done
              chmod 0644 -- "$target"/*
              chown -- {{ login_user.stdout | int }} "$target"
            chdir: "{{ work_dir }}"
          changed_when: false

        - name: Fetch the files
          ansible.builtin.fetch:
            src: "{{ transfer.path }}/{{ item | basename }}"
            dest: "{{ snapshot_dir }}/"
            flat: true
          vars:
            ansible_become: false
          loop: "{{ host_action.fetchFiles }}"
          changed_when: false

      always:
        - name: Withdraw the access of the login user
          ansible.builtin.shell:
            cmd: >-
              rm -rf -- {{ transfer.path | quote }}
              && chmod 0600 -- {{ host_action.fetchFiles | map('quote') | join(' ') }}
            chdir: "{{ work_dir }}"
          when: transfer.path is defined
          changed_when: false
