<?xml version="1.0"?>
<!DOCTYPE resource-agent SYSTEM "ra-api-1.dtd">
<resource-agent name="ganeti-master">
<version>1.1</version>
<longdesc lang="en">
Resource agent for the master role of a Ganeti cluster. It runs on one node, together with a clone of ocf:ganeti:ganeti-node on all nodes.

start makes this node the Ganeti master. It needs quorum in Pacemaker, and a node that is a master candidate. It fails if another candidate has a newer configuration. Ganeti's vote is skipped only if too few nodes are left for it and the old master was fenced. start succeeds if this node is the master afterwards.

stop gives up the role on this node. It always succeeds. Without quorum it also stops the master daemons, so that an isolated master does not run beside the new one.

monitor reports whether this node has the role. If it does not know, it reports an error with a reason, never &quot;running&quot; or &quot;not running&quot;.

The agent sets two node attributes for location rules. ganeti-master-candidate is true or false. ganeti-master-moved is true on the node to which an administrator moved the role with gnt-cluster master-failover. So Pacemaker follows.

After a failover, fenced nodes are marked offline in Ganeti.

The settings are Ganeti cluster tags, which gnt-ha setup writes from its configuration file. The key agents.master-mode (the tag ocf:ganeti-master:mode:full) selects how much monitor checks.

partial, the default: monitor only checks whether this node has the master role. A daemon that failed does not move the role.

full: monitor also checks that luxid, wconfd and rapi answer. It checks that this node has the master IP address, and that the job queue is not drained. If an essential part does not work, monitor fails. Other problems are reported as degraded, with a reason.

validate-all checks the parameters; with OCF_CHECK_LEVEL=10 it also checks this machine.
</longdesc>
<shortdesc lang="en">Keeps the Ganeti master role on one healthy master candidate</shortdesc>

<parameters>
<parameter name="non_candidate" unique="0" required="0">
<longdesc lang="en">
stopped: monitor reports &quot;not running&quot;. The node attribute ganeti-master-candidate=false keeps Pacemaker from starting the role there.

error: monitor reports an error.

Default: stopped.
</longdesc>
<shortdesc lang="en">Result of monitor on a node that is not a master candidate: stopped or error</shortdesc>
<content type="string" default="stopped"/>
</parameter>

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
<action name="start" timeout="300s"/>
<action name="stop" timeout="60s"/>
<action name="monitor" timeout="30s" interval="20s" depth="0"/>
<action name="meta-data" timeout="10s"/>
<action name="validate-all" timeout="20s"/>
</actions>
</resource-agent>
