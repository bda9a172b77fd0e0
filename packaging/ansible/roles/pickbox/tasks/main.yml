- name: Check the variables and the host
  ansible.builtin.import_tasks: check.yml

- name: Install and configure
  ansible.builtin.import_tasks: install.yml

- name: Start and join
  ansible.builtin.import_tasks: join.yml
  when: not ansible_check_mode
  tags: pickbox_start
