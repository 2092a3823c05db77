<?xml version="1.0"?>
<!DOCTYPE resource-agent SYSTEM "ra-api-1.dtd">
<resource-agent name="ganeti-master-promotable">
<version>1.1</version>
<longdesc lang="en">
Resource agent for the master role of a Ganeti cluster, as a promotable clone. Use either this agent or ocf:ganeti:ganeti-master, never both. It runs together with a clone of ocf:ganeti:ganeti-node on all nodes. It needs promoted-max=1 and notify=false.

The start action prepares a node for promotion. Each master candidate gets a promotion score, based on the serial number of its configuration and the health of its daemons. Other nodes have no score, so they are never promoted, and need no location rule.

The promote action makes this node the Ganeti master, under the same conditions as the start action of ocf:ganeti:ganeti-master. It requires quorum, and fails if another candidate has a newer configuration. Ganeti's vote is skipped only if too few nodes remain to win it, the old master was fenced, and each offline node that is up accepts this node.

The demote action gives up the role. If the node has quorum, it first drains the job queue and waits for running jobs, until 20 seconds before its own timeout. A job that is still running at that point is killed when the next master stops the daemons on this node. The demote timeout must therefore be longer than your longest job. Queued jobs run under the new master, which undrains the queue. If no node takes the role, this node undrains the queue after five minutes. If an administrator had drained the queue, the new master drains it again, unless the old master has failed.

The stop action always succeeds and removes the score. Without quorum, stop and demote also stop the master daemons, so that an isolated master does not run alongside the new one.

The monitor action reports whether this node is promoted, unpromoted or neither. If it cannot tell, it reports an error with a reason. It also updates the promotion score.

If an administrator runs gnt-cluster master-failover, the scores change, and Pacemaker follows.

The settings are Ganeti cluster tags, which gnt-ha setup writes from its configuration file. The key agents.master-mode (the tag ocf:ganeti-master:mode:full) selects what the monitor action checks.

In partial mode (the default), monitor only checks whether this node has the master role. A failed daemon does not fail it, but ganeti-node restarts that daemon if the fault lasts.

In full mode, monitor also fails if luxid or wconfd does not answer, or if the master IP address has disappeared. Pacemaker then restarts the resource, which restores them. A failed rapi and a drained job queue are only reported as degraded.

The validate-all action checks the parameters; with OCF_CHECK_LEVEL=10 it also checks this machine.
</longdesc>
<shortdesc lang="en">Ganeti master role as a promotable clone that drains the job queue before a switchover</shortdesc>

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
<action name="promote" timeout="300s"/>
<action name="demote" timeout="300s"/>
<action name="stop" timeout="60s"/>
<action name="monitor" timeout="30s" interval="20s" role="Promoted" depth="0"/>
<action name="monitor" timeout="30s" interval="25s" role="Unpromoted" depth="0"/>
<action name="meta-data" timeout="10s"/>
<action name="validate-all" timeout="20s"/>
</actions>
</resource-agent>
