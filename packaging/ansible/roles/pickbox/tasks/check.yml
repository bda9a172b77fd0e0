- name: Check the variables
  ansible.builtin.assert:
    that:
      - pickbox_package is defined
      - inventory_hostname in pickbox_hosts
      - pickbox_hosts | map('extract', hostvars) | selectattr('pickbox_address', 'undefined') | list | length == 0
    fail_msg: >-
      Set pickbox_package to the Debian package that `make deb` built, and pickbox_address for every host of the
      group {{ pickbox_group }} in the inventory.
    quiet: true

- name: See whether the node has state
  ansible.builtin.stat:
    path: "{{ pickbox_directory }}/state/identity"
    get_checksum: false
  register: pickbox_state

- name: Check the host of a new node
  when: not pickbox_state.stat.exists
  block:
    - name: Look for the settings of another folder
      ansible.builtin.command:
        argv: [grep, -qF, "{{ pickbox_directory }}/folder", /etc/pickbox/pickbox.toml]
      register: pickbox_former
      check_mode: false
      changed_when: false
      failed_when: false

    # If all hosts got new settings, they would leave their cluster for a new and empty one.
    - name: Stop if the host replicates another folder
      ansible.builtin.fail:
        msg: >-
          /etc/pickbox/pickbox.toml is not for {{ pickbox_directory }}/folder, and the role would replace it. Correct
          pickbox_directory, or remove that file if its folder is no longer replicated.
      when: pickbox_former.rc == 1

    - name: Look for other files in the directory
      ansible.builtin.command:
        argv: [ls, -A, --, "{{ pickbox_directory }}"]
      register: pickbox_names
      check_mode: false
      changed_when: false
      failed_when: false

    - name: Stop if the directory has another use
      ansible.builtin.fail:
        msg: >-
          {{ pickbox_directory }} has other files, and the daemon would become its owner. Set pickbox_directory to a
          new directory; the replicated folder is `folder` in it.
      when: pickbox_names.stdout_lines | difference(['folder', 'state', 'lost+found']) | length > 0
