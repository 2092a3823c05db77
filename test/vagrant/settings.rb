# The settings of the lab of virtual machines.

# Change a value here, or set its variable: LAB_DEBIAN=12 vagrant up
# After a change, run `vagrant destroy -f` with the old values first.

NODES = Integer(ENV.fetch("LAB_NODES", 3))            # 2 to 9
DEBIAN = Integer(ENV.fetch("LAB_DEBIAN", 13))         # 12 or 13
MEMORY_MB = Integer(ENV.fetch("LAB_MEMORY_MB", 2048)) # of each node
CPUS = Integer(ENV.fetch("LAB_CPUS", 1))              # of each node
DISK_GB = Integer(ENV.fetch("LAB_DISK_GB", 24))       # for LVM and DRBD; Ganeti wants more than 20
