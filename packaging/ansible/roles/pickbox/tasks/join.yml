- name: Pass on the choice for the files in the folder
  ansible.builtin.copy:
    content: |
      [Service]
      Environment=PICKBOX_FLAGS=--{{ pickbox_existing_files }}
    dest: "{{ pickbox_join_drop_in }}"
    mode: "0644"
  when: pickbox_brings_files | bool

- name: Remove the choice of an interrupted run
  ansible.builtin.file:
    path: "{{ pickbox_join_drop_in }}"
    state: absent
  when: not pickbox_state.stat.exists and not pickbox_brings_files | bool

# An interrupted run may have written settings that are not in force yet.
- name: Read which settings are in force
  ansible.builtin.command:
    argv: [cat, "{{ pickbox_applied_file }}"]
  register: pickbox_applied
  changed_when: false
  failed_when: false

- name: Put the settings in force
  vars:
    checksums: "{{ pickbox_config.checksum }} {{ pickbox_unit.checksum }}"
    restart: >-
      {{ pickbox_applied.stdout != checksums or pickbox_unit is changed or pickbox_config is changed
         or not pickbox_state.stat.exists }}
  block:
    # A member is restarted while the others run. A new node waits for its peers, so nothing waits for it here.
    - name: Start the daemon
      ansible.builtin.systemd:
        name: pickboxd
        enabled: true
        daemon_reload: "{{ restart | bool }}"
        state: "{{ 'restarted' if restart | bool else 'started' }}"
        no_block: "{{ not pickbox_state.stat.exists }}"
      throttle: 1

    - name: Record which settings are in force
      ansible.builtin.copy:
        content: "{{ checksums }}\n"
        dest: "{{ pickbox_applied_file }}"
        mode: "0644"

- name: Admit the nodes without state
  when: not pickbox_state.stat.exists
  block:
    # The daemons decide whether a cluster is created, so --limit or an unreachable host cannot cause a second one.
    # With run_once this would be skipped for all hosts if the first one has state.
    - name: Look for a member
      ansible.builtin.command: pickbox member list --addr {{ pickbox_socket }}
      delegate_to: "{{ item }}"
      loop: "{{ pickbox_hosts }}"
      register: pickbox_members
      changed_when: false
      failed_when: false
      ignore_unreachable: true

    - name: Choose the member that creates the tokens
      ansible.builtin.set_fact:
        pickbox_member: >-
          {{ pickbox_members.results | selectattr('rc', 'defined') | selectattr('rc', 'eq', 0)
             | map(attribute='item') | first | default(pickbox_hosts[0]) }}

    # The files of this host are compared with those of the cluster, so the cluster must have all of its own first.
    - name: Wait until the member has sent its files
      ansible.builtin.command: pickbox flush --timeout 5 --addr {{ pickbox_socket }}
      delegate_to: "{{ pickbox_member }}"
      when: pickbox_brings_files | bool
      register: pickbox_flushed
      until: pickbox_flushed.rc == 0
      retries: "{{ pickbox_wait_seconds | int // 2 }}"
      delay: 2
      changed_when: false

    # With the name, the token also lets a wiped host take its former place.
    - name: Create a token
      ansible.builtin.command: pickbox token create --node {{ pickbox_node_id }} --ttl 10m --addr {{ pickbox_socket }}
      delegate_to: "{{ pickbox_member }}"
      when: inventory_hostname != pickbox_member
      register: pickbox_token
      until: pickbox_token.rc == 0
      retries: "{{ pickbox_wait_seconds | int // 2 }}"
      delay: 2
      throttle: 1
      no_log: true
      ignore_errors: true

    - name: Stop if there is no cluster
      ansible.builtin.fail:
        msg: >-
          {{ pickbox_member }} created no token: {{ pickbox_token.stderr | default('') }}
          `systemctl status pickboxd` there says what it waits for. A new cluster needs all its hosts.
      when: pickbox_token is failed

    - name: Hand over the token
      ansible.builtin.copy:
        content: "{{ pickbox_token.stdout }}\n"
        dest: "{{ pickbox_token_file }}"
        owner: "{{ pickbox_user }}"
        mode: "0600"
      when: inventory_hostname != pickbox_member
      no_log: true

- name: Wait until the node has caught up
  ansible.builtin.command: pickbox wait --timeout 5 --addr {{ pickbox_socket }}
  register: pickbox_ready
  until: pickbox_ready.rc == 0
  retries: "{{ pickbox_wait_seconds | int // 2 }}"
  delay: 2
  changed_when: false

- name: Remove the token
  ansible.builtin.file:
    path: "{{ pickbox_token_file }}"
    state: absent

- name: Remove the choice for the files in the folder
  ansible.builtin.file:
    path: "{{ pickbox_join_drop_in }}"
    state: absent
  register: pickbox_choice

- name: Reload the unit without that choice
  ansible.builtin.systemd:
    daemon_reload: true
  when: pickbox_choice is changed
