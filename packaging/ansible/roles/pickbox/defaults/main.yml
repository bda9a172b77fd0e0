# Required: pickbox_package, the path of the Debian package on the control machine, and for each host in the inventory
# pickbox_address, the IP address at which the others reach it.

# The inventory group with all hosts of the cluster. Only its first host can create the cluster.
pickbox_group: pickbox
pickbox_port: "{{ pickbox_default_port }}"  # 8001
pickbox_node_id: "{{ inventory_hostname }}"

# The daemon's own directory. The state is `state` in it.
pickbox_directory: /var/lib/pickbox

# The folder to replicate. It may exist and have files: those of the first host become the files of a new cluster.
pickbox_folder: "{{ pickbox_directory }}/folder"

# The work directory of a new node, with the history. The daemon gets write access to the directory that holds it, which
# must also hold the folder, on the same mount. A node that exists keeps what it has.
#   auto: none for a folder in pickbox_directory, whose history is in the state directory. For another folder, the
#     place that `pickbox setup` chooses, such as /var/www/.pickbox-work, or else .pickbox-state in the folder.
pickbox_work_dir: auto

# What happens if a host joins with files in its folder. Files that equal those of the cluster stay in place.
#   refuse: the play stops before it changes any host.
#   merge: the files are added to the cluster. If a file differs, one version becomes a conflict copy.
#   discard-local: extra and different files are moved into `discarded` in the work directory.
pickbox_existing_files: refuse

# own: files belong to the user pickbox. keep or numeric: the daemon runs as root and replicates owners.
pickbox_owners: own

# Further settings, such as {scan-interval: 15m}. A new node gets dashboard-port 8411 unless it is set here.
pickbox_settings: {}

# How long to wait for the cluster, and for each node to be ready.
pickbox_wait_seconds: 120
