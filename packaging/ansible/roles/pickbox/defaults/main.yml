# Required: pickbox_package, the path of the Debian package on the control machine, and for each host in the inventory
# pickbox_address, the IP address at which the others reach it.

# The inventory group with all hosts of the cluster. Only its first host can create the cluster.
pickbox_group: pickbox
pickbox_port: 8001
pickbox_node_id: "{{ inventory_hostname }}"

# The folder is `folder` in this directory, and the state is `state`.
pickbox_directory: /var/lib/pickbox

# own: files belong to the user pickbox. keep or numeric: the daemon runs as root and replicates owners.
pickbox_owners: own

# Further settings, such as {scan-interval: 15m}.
pickbox_settings: {}

# How long to wait for the cluster, and for each node to be ready.
pickbox_wait_seconds: 120
