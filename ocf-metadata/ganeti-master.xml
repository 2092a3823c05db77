<?xml version="1.0"?>
<!DOCTYPE resource-agent SYSTEM "ra-api-1.dtd">
<resource-agent name="ganeti-master">
<version>1.1</version>
<longdesc lang="en">
Resource agent for the master role of a Ganeti cluster. It runs on one node, together with a clone of ocf:ganeti:ganeti-node on all nodes.

The start action makes this node the Ganeti master. Pacemaker must have quorum, and the node must be a master candidate. The action fails if another candidate has a newer configuration. Ganeti's vote is skipped only if too few nodes remain to win it, the old master was fenced, and each offline node that is up accepts this node. The action succeeds if this node is the master afterwards.

The stop action gives up the role on this node, and always succeeds. Without quorum, it also stops the master daemons, so that an isolated master does not run alongside the new one.

The monitor action reports whether this node has the role. If it cannot tell, it reports an error with a reason, never &quot;running&quot; or &quot;not running&quot;.

The agent sets two node attributes for location rules. ganeti-master-candidate is true on master candidates and false elsewhere. ganeti-master-moved is true on the node to which an administrator moved the role with gnt-cluster master-failover, so that Pacemaker can follow the move.

After a failover, fenced nodes are marked offline in Ganeti.

The settings are Ganeti cluster tags, which gnt-ha setup writes from its configuration file. The key agents.master-mode (the tag ocf:ganeti-master:mode:full) selects what the monitor action checks.

In partial mode (the default), monitor only checks whether this node has the master role. A failed daemon does not fail it, but ganeti-node restarts that daemon if the fault lasts.

In full mode, monitor also fails if luxid or wconfd does not answer, or if the master IP address has disappeared. Pacemaker then restarts the resource, which restores them. A failed rapi and a drained job queue are only reported as degraded.

The validate-all action checks the parameters; with OCF_CHECK_LEVEL=10 it also checks this machine.
</longdesc>
<shortdesc lang="en">Keeps the Ganeti master role on one healthy master candidate</shortdesc>

<parameters>
<parameter name="non_candidate" unique="0" required="0">
<longdesc lang="en">
With the value stopped, monitor on a node that is not a master candidate reports &quot;not running&quot;. The node attribute ganeti-master-candidate=false keeps Pacemaker from starting the role there.

With the value error, it reports an error instead.

Default: stopped.
</longdesc>
<shortdesc lang="en">Result of monitor on a node that is not a master candidate: stopped or error</shortdesc>
<content type="string" default="stopped"/>
</parameter>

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
<action name="start" timeout="300s"/>
<action name="stop" timeout="60s"/>
<action name="monitor" timeout="30s" interval="20s" depth="0"/>
<action name="meta-data" timeout="10s"/>
<action name="validate-all" timeout="20s"/>
</actions>
</resource-agent>
