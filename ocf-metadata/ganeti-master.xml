<?xml version="1.0"?>
<!DOCTYPE resource-agent SYSTEM "ra-api-1.dtd">
<resource-agent name="ganeti-master">
<version>1.1</version>
<longdesc lang="en">
Resource agent for the master role of a Ganeti cluster. It runs on one node, together with a clone of ocf:ganeti:ganeti-node on all nodes.

start makes this node the Ganeti master. It needs quorum in Pacemaker, and a node that is a master candidate. It fails if another candidate has a newer configuration. Ganeti's vote is skipped only if too few nodes are left for it and the old master was fenced. start succeeds if this node is the master afterwards.

stop gives up the role on this node. It always succeeds. Without quorum it also stops the master daemons. So an isolated master does not run beside the new one.

monitor reports whether this node has the role. If it does not know, it reports an error with a reason, never &quot;running&quot; or &quot;not running&quot;.

The agent sets two node attributes for location rules. ganeti-master-candidate is true or false. ganeti-master-moved is true on the node to which an administrator moved the role with gnt-cluster master-failover. So Pacemaker follows.

After a failover, fenced nodes are marked offline in Ganeti.

monitor checks as the parameter mode says; with OCF_CHECK_LEVEL=10 it checks as in full mode. validate-all checks the parameters; with OCF_CHECK_LEVEL=10 it also checks this machine.
</longdesc>
<shortdesc lang="en">Keeps the Ganeti master role on one healthy master candidate</shortdesc>

<parameters>
<parameter name="mode" unique="0" required="0">
<longdesc lang="en">
partial: monitor only checks whether this node has the master role. A daemon that failed does not move the role.

full: monitor also checks that luxid, wconfd and rapi answer. It checks that this node has the master IP address, and that the job queue is not drained. If an essential part does not work, monitor fails. Other problems are reported as degraded, with a reason.

A monitor operation with OCF_CHECK_LEVEL=10 always checks as in full mode.

Default: full if the cluster has the tag ocf:ganeti-master:mode:full, otherwise partial.
</longdesc>
<shortdesc lang="en">How much monitor checks: partial or full</shortdesc>
<content type="string"/>
</parameter>

<parameter name="stop_mode" unique="0" required="0">
<longdesc lang="en">
release: this node gives up the role, and stop returns at once. The Ganeti master daemons run until another node takes the role.

daemons: the Ganeti master daemons are stopped and the master IP address is removed, too.

auto: release with quorum, daemons without quorum.

Default: auto.
</longdesc>
<shortdesc lang="en">What stop does: auto, release or daemons</shortdesc>
<content type="string" default="auto"/>
</parameter>

<parameter name="non_candidate" unique="0" required="0">
<longdesc lang="en">
stopped: monitor reports &quot;not running&quot;. The node attribute ganeti-master-candidate=false keeps Pacemaker from starting the role there.

error: monitor reports an error.

Default: stopped.
</longdesc>
<shortdesc lang="en">Result of monitor on a node that is not a master candidate: stopped or error</shortdesc>
<content type="string" default="stopped"/>
</parameter>

<parameter name="stale_config" unique="0" required="0">
<longdesc lang="en">
Before a node takes the role, it compares its configuration with the other candidates. With an older configuration, the latest changes would be lost.

refuse: start fails if another candidate is up, but does not report the serial number of its configuration.

allow: start continues in that case.

If another candidate reports a newer configuration, start fails in both cases.

Default: refuse.
</longdesc>
<shortdesc lang="en">Start if the configuration of another running candidate is unknown: refuse or allow</shortdesc>
<content type="string" default="refuse"/>
</parameter>

<parameter name="maintenance_daemon" unique="0" required="0">
<longdesc lang="en">
on: start, monitor and stop also start, watch and stop the maintenance daemon. It repairs instances, and empties nodes that report a fault.

off: it does not run. Only gnt-ha repair repairs instances.

Default: on.
</longdesc>
<shortdesc lang="en">Whether ganeti-maintd runs on the master: on or off</shortdesc>
<content type="string" default="on"/>
</parameter>

<parameter name="http_address" unique="0" required="0">
<longdesc lang="en">0.0.0.0 means all addresses. Default: the master IP.</longdesc>
<shortdesc lang="en">The IP address on which ganeti-maintd answers HTTP requests</shortdesc>
<content type="string"/>
</parameter>

<parameter name="http_port" unique="0" required="0">
<longdesc lang="en">
The port has no login. With 0 it is closed.

Default: the port of ganeti-maintd in the services database, or 1816.
</longdesc>
<shortdesc lang="en">The TCP port on which ganeti-maintd answers HTTP requests; 0: none</shortdesc>
<content type="string"/>
</parameter>

<parameter name="http_reports" unique="0" required="0">
<longdesc lang="en">
hide: it has only the status of each report.

show: everybody who reaches the port can read all that the scripts report.

Default: hide.
</longdesc>
<shortdesc lang="en">Whether /1/status has the whole reports of diagnose scripts: hide or show</shortdesc>
<content type="string" default="hide"/>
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
<action name="start" timeout="300s"/>
<action name="stop" timeout="60s"/>
<action name="monitor" timeout="30s" interval="20s" depth="0"/>
<action name="meta-data" timeout="10s"/>
<action name="validate-all" timeout="20s"/>
</actions>
</resource-agent>
