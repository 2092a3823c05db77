<?xml version="1.0"?>
<!DOCTYPE resource-agent SYSTEM "ra-api-1.dtd">
<resource-agent name="ganeti-node">
<version>1.1</version>
<longdesc lang="en">
Resource agent for the node role of a Ganeti cluster. It is a clone with notify=true that runs on all nodes.

On the Ganeti master, notify and each recurring monitor check all nodes of the Ganeti cluster. They mark nodes offline in Ganeti that Pacemaker has fenced and that are not back. The parameter evidence can change this condition. A node is never marked offline because it was shut down cleanly, is in standby or maintenance, or lost its resources. The master and the members of the cluster are never marked offline. Nothing is done without quorum, or beyond the limit max_offline.

start and stop do not start or stop the Ganeti daemons. Only in full mode, start restarts noded or confd if it does not answer.

monitor reports the resource as degraded, with a reason, in these cases: the clone has no notify=true; fencing is off, but evidence=fenced needs it; this node is offline in Ganeti.

With the cluster tag ocf:node-offline:use-poweroff, Ganeti also powers off each node that is marked offline. If this fails, the node is still marked offline. With ocf:node-offline:use-powercycle, a lost node that still answers and cannot be fenced is rebooted through its noded.

monitor checks as the parameter mode says; with OCF_CHECK_LEVEL=10 it checks as in full mode. validate-all checks the parameters; with OCF_CHECK_LEVEL=10 it also checks this machine.
</longdesc>
<shortdesc lang="en">Monitors a Ganeti node, and marks fenced nodes offline in Ganeti</shortdesc>

<parameters>
<parameter name="mode" unique="0" required="0">
<longdesc lang="en">
partial: the resource runs as long as the node is up. A daemon that failed does not stop it.

full: monitor also checks that noded answers, and confd on master candidates. Problems of mond, metad or kvmd, an old configuration in confd and a full disk are reported as degraded. If an essential part does not work, monitor fails. Other problems are reported as degraded, with a reason.

A monitor operation with OCF_CHECK_LEVEL=10 always checks as in full mode.

Default: full if the cluster has the tag ocf:ganeti-node:mode:full, otherwise partial.
</longdesc>
<shortdesc lang="en">How much monitor checks: partial or full</shortdesc>
<content type="string"/>
</parameter>

<parameter name="evidence" unique="0" required="0">
<longdesc lang="en">
fenced: a node is marked offline in Ganeti only if Pacemaker has fenced it successfully, and it is not back.

lost: a node is also marked offline without proof that it is down. It must have left the cluster without a clean shutdown, while this partition kept quorum. Its instances may then run twice. Use this only for clusters that cannot fence.

Set it to the same value in ganeti-master and ganeti-node, or use the tag, which is valid for both.

Default: the value of the cluster tag ocf:node-offline:evidence:fenced or ocf:node-offline:evidence:lost, otherwise fenced.
</longdesc>
<shortdesc lang="en">Evidence needed to mark a node offline: fenced or lost</shortdesc>
<content type="string"/>
</parameter>

<parameter name="max_offline" unique="0" required="0">
<longdesc lang="en">
A number, such as 2, or a fraction of all nodes of the Ganeti cluster, such as 1/3. Further nodes are not marked offline, and the reason is reported. So a fault of the fencing or of the network cannot stop the whole cluster.

Set it to the same value in ganeti-master and ganeti-node, or use the tag, which is valid for both.

Default: the value of the cluster tag ocf:node-offline:max:VALUE, otherwise fewer than half of the nodes, but at least one.
</longdesc>
<shortdesc lang="en">How many nodes may be marked offline within ten minutes</shortdesc>
<content type="string"/>
</parameter>

<parameter name="on_return" unique="0" required="0">
<longdesc lang="en">
offline: it stays offline. The monitor on the master is degraded, and names the command that helps: gnt-ha readmit.

readmit: it is set online when it has been healthy for readmit_after seconds. ganeti-ha must have marked it offline, and it must be unchanged in Ganeti since. All checks of gnt-ha readmit must succeed. This happens at most once a day for each node.

Set it to the same value in ganeti-master and ganeti-node, or use the tag, which is valid for both.

Default: the value of the cluster tag ocf:node-offline:on-return:offline or ocf:node-offline:on-return:readmit, otherwise offline.
</longdesc>
<shortdesc lang="en">What happens to a node that is back, but offline in Ganeti: offline or readmit</shortdesc>
<content type="string"/>
</parameter>

<parameter name="readmit_after" unique="0" required="0">
<longdesc lang="en">
60 to 86400, only with on_return=readmit. If any node joins or leaves, the time starts again.

Default: the value of the cluster tag ocf:node-offline:readmit-after:SECONDS, otherwise 600.
</longdesc>
<shortdesc lang="en">How many seconds a node must be healthy before it is set online again</shortdesc>
<content type="string"/>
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
