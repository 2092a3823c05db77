<?xml version="1.0"?>
<!DOCTYPE resource-agent SYSTEM "ra-api-1.dtd">
<resource-agent name="ganeti-node">
<version>1.1</version>
<longdesc lang="en">
Resource agent for the node role of a Ganeti cluster. It is a clone with notify=true that runs on all nodes.

On the Ganeti master, notify and each recurring monitor check all nodes of the Ganeti cluster. They mark nodes offline in Ganeti that Pacemaker has fenced and that are not back. The cluster tag ocf:node-offline:evidence:lost drops the need for fencing. A node is never marked offline because it was shut down cleanly, is in standby or maintenance, or lost its resources. The master and the members of the cluster are never marked offline. Nothing is done without quorum, or beyond the limit nodes.max-offline.

start and stop do not start or stop the Ganeti daemons. Only in full mode, start restarts noded or confd if it does not answer.

monitor reports the resource as degraded, with a reason, in these cases: the clone has no notify=true; fencing is off, but needed; this node is offline in Ganeti.

With the cluster tag ocf:node-offline:use-poweroff, Ganeti also powers off each node that is marked offline. If this fails, the node is still marked offline. With ocf:node-offline:use-powercycle, a lost node that still answers and cannot be fenced is rebooted through its noded.

The settings are Ganeti cluster tags, which gnt-ha setup writes from its configuration file. The key agents.node-mode (the tag ocf:ganeti-node:mode:full) selects how much monitor checks.

partial, the default: the resource runs as long as the node is up. A daemon that failed does not stop it.

full: monitor also checks that noded answers, and confd on master candidates. Problems of mond, metad or kvmd, an old configuration in confd and a full disk are reported as degraded. If an essential part does not work, monitor fails. Other problems are reported as degraded, with a reason.

validate-all checks the parameters; with OCF_CHECK_LEVEL=10 it also checks this machine.
</longdesc>
<shortdesc lang="en">Monitors a Ganeti node, and marks fenced nodes offline in Ganeti</shortdesc>

<parameters>
<parameter name="debug" unique="0" required="0">
<longdesc lang="en">
true: this resource logs debug messages, as all do with HA_debug=1.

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
