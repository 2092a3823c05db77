<?xml version="1.0"?>
<!DOCTYPE resource-agent SYSTEM "ra-api-1.dtd">
<resource-agent name="ganeti-node">
<version>1.1</version>
<longdesc lang="en">
Resource agent for the node role of a Ganeti cluster. It is a clone with notify=true that runs on all nodes.

On the Ganeti master, the notify and monitor actions check all nodes of the Ganeti cluster. If Pacemaker has fenced a node and it has not returned, they mark it offline in Ganeti. The cluster tag ocf:node-offline:evidence:lost removes the requirement for fencing. A node is never marked offline merely because it was shut down cleanly, is in standby or maintenance, or lost its resources. The master and current members of the cluster are never marked offline. Nothing is done without quorum, or beyond the limit nodes.max-offline.

The start and stop actions normally leave the Ganeti daemons alone. In full mode, start restarts noded or confd if it does not answer. Without quorum, stop stops the master daemons.

The monitor action reports the resource as degraded, with a reason, if the clone lacks notify=true, if fencing is required but disabled, or if this node is offline in Ganeti.

With the cluster tag ocf:node-offline:use-poweroff, Ganeti also powers off each node that is marked offline. If this fails, the node is still marked offline. With ocf:node-offline:use-powercycle, a lost node that still answers and cannot be fenced is rebooted through its noded.

The settings are Ganeti cluster tags, which gnt-ha setup writes from its configuration file. The key agents.node-mode (the tag ocf:ganeti-node:mode:full) selects what the monitor action checks.

In partial mode (the default), the resource runs as long as the node is up. A failed daemon does not stop it.

In full mode, monitor fails if noded or, on a master candidate, confd does not answer. Pacemaker then restarts the resource, which restarts that daemon. Problems with mond, metad or kvmd, an outdated configuration in confd and a full disk are reported as degraded.

The validate-all action checks the parameters; with OCF_CHECK_LEVEL=10 it also checks this machine.
</longdesc>
<shortdesc lang="en">Monitors a Ganeti node, and marks fenced nodes offline in Ganeti</shortdesc>

<parameters>
<parameter name="debug" unique="0" required="0">
<longdesc lang="en">
If true, this resource logs debug messages. HA_debug=1 enables them for all resources.

Default: false.
</longdesc>
<shortdesc lang="en">Log debug messages: true or false</shortdesc>
<content type="string" default="false"/>
</parameter>

</parameters>

<actions>
<action name="start" timeout="60s"/>
<action name="stop" timeout="60s"/>
<action name="monitor" timeout="30s" interval="20s" depth="0"/>
<action name="notify" timeout="60s"/>
<action name="meta-data" timeout="10s"/>
<action name="validate-all" timeout="20s"/>
</actions>
</resource-agent>
