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

- name: Install and configure
  ansible.builtin.import_tasks: install.yml

- name: Start and join
  ansible.builtin.import_tasks: join.yml
  when: not ansible_check_mode
