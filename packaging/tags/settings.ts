// The tags that an administrator sets.

import { ACCEPT_PREFIX } from '../../src/check/rules/finding.ts';
import { OBSERVE_ONLY } from '../../src/permissions/rules/observe-only.ts';
import { DEFAULT_PRIORITY } from '../../src/repair/rules/policy.ts';
import {
  AUTOREPAIR_PREFIX,
  PREFER_AVAILABILITY,
  PRIORITY,
  STORAGE_TAG,
  UNPROTECTED,
} from '../../src/repair/tags.ts';
import type { Tag, TagGroup } from './tag.ts';

const CLUSTER = ['cluster'] as const;
const INSTANCE = ['instance'] as const;
const NEAREST = ['instance', 'group', 'cluster'] as const;

function yours(name: string, on: Tag['on'], meaning: string, fallback = ''): Tag {
  return { name, on, setBy: 'you', meaning, fallback };
}

const REPAIRS: TagGroup = {
  title: 'Repairs of instances',
  text: 'The tag on the instance counts first, then that on its node group, then that on the cluster: [the rules](repair-tags.md).',
  tags: [
    yours(
      `${AUTOREPAIR_PREFIX}fix-storage`,
      NEAREST,
      'A DRBD instance may get a new mirror, and an instance that is down may be started on its node.',
      'no repair',
    ),
    yours(
      `${AUTOREPAIR_PREFIX}migrate`,
      NEAREST,
      'As `fix-storage`, and the instance may migrate live from a drained node.',
    ),
    yours(
      `${AUTOREPAIR_PREFIX}failover`,
      NEAREST,
      'As `migrate`, and the instance may start on another node. Begin with this tag.',
    ),
    yours(
      `${AUTOREPAIR_PREFIX}reinstall`,
      NEAREST,
      'As `failover`, and the instance may get empty disks and a new operating system. **Its data is lost.**',
    ),
    yours(`${AUTOREPAIR_PREFIX}suspend`, NEAREST, 'No repair until you remove the tag.'),
    yours(
      `${AUTOREPAIR_PREFIX}suspend:1763740800`,
      NEAREST,
      'No repair until this time, in seconds since 1970.',
    ),
    yours(
      `${PRIORITY}80`,
      NEAREST,
      'From 0 to 100. Instances with a higher number start first. The number on the cluster is also the highest that counts on an instance.',
      `${DEFAULT_PRIORITY}`,
    ),
    yours(`ocf:repair:max:12`, CLUSTER, 'How many failovers run at a time.', '8'),
    yours(`ocf:repair:max-node:4`, CLUSTER, 'How many failovers to the same node run at a time.', '2'),
    yours(
      `ocf:repair:mirror-wait:1800`,
      CLUSTER,
      'How many seconds a new mirror [waits for an offline node](resyncs.md#a-new-mirror-waits-for-its-node). From 0 to 86400.',
      '900',
    ),
    yours(
      PREFER_AVAILABILITY,
      NEAREST,
      'The instance also fails over to an [old DRBD copy](drbd.md#old-copies). **Its newer writes are lost.**',
      'it stays down',
    ),
    yours(
      'ocf:repair:keep-exports',
      CLUSTER,
      'A running [backup](backups.md) is never ended for a recovery. No instance is protected while one runs.',
      'the recovery goes first',
    ),
    yours(
      UNPROTECTED,
      INSTANCE,
      'You accept that this instance would stay down if its node died.',
      '[`gnt-ha check`](check.md) warns',
    ),
    yours(
      `${STORAGE_TAG}PROVIDER:shared`,
      CLUSTER,
      'All nodes reach the same volumes of this `ext` provider. The name `blockdev` stands for block devices that are not named by an ID.',
      'its instances [do not count as protected](placement.md#storage-that-may-not-be-shared)',
    ),
    yours(
      `${STORAGE_TAG}PROVIDER:local`,
      CLUSTER,
      'Each node has volumes of its own with this provider, so its instances never leave their node.',
    ),
    yours(
      'ocf:repair:off',
      CLUSTER,
      'The [maintenance daemon](maintenance-daemon.md) does nothing: no repairs, no balancing, no reaction to faults. `gnt-ha repair` still works.',
    ),
  ],
};

const MODE: TagGroup = {
  title: 'The mode',
  text: 'This tag is stronger than all other tags, and than all parameters.',
  tags: [
    {
      name: OBSERVE_ONLY,
      on: CLUSTER,
      setBy: '`gnt-ha setup`',
      meaning: 'ganeti-ha [only observes](observe-only.md). A failed node waits for `gnt-ha recover`.',
      fallback: 'armed',
    },
  ],
};

const NODES: TagGroup = {
  title: 'Nodes that fail',
  text: 'These tags also work while the master is dead. A [parameter](reference.md#parameters) for the same setting is stronger than the tag.\nIf two tags contradict each other, the safer one counts. A default in backquotes is a valid last word of its tag, too.',
  tags: [
    yours(
      'ocf:ganeti-master:mode:full',
      CLUSTER,
      '[Full mode](configure.md#full-mode-check-ganetis-daemons-too) for the master: Pacemaker restarts luxid and wconfd if they fail.',
      '`partial`',
    ),
    yours(
      'ocf:ganeti-node:mode:full',
      CLUSTER,
      'Full mode for all nodes: Pacemaker restarts noded and confd if they fail.',
      '`partial`',
    ),
    yours(
      'ocf:node-offline:evidence:lost',
      CLUSTER,
      'A node that is gone is marked offline even if it was not fenced. **Its instances may then run twice.**',
      '`fenced`',
    ),
    yours(
      'ocf:node-offline:max:2',
      CLUSTER,
      'The [offline limit](how-it-works.md#limits): how many nodes are marked offline within ten minutes. A count, or a fraction such as `1/3`.',
      'fewer than half, at least one',
    ),
    yours(
      'ocf:node-offline:cooldown:1800',
      CLUSTER,
      'For how many seconds a mass failure must be over before more nodes are marked offline; 0 to 21600.',
      '600',
    ),
    yours(
      'ocf:node-offline:on-return:readmit',
      CLUSTER,
      'A node that is back is [set online without you](after-a-failure.md#set-nodes-online-without-you).',
      '`offline`',
    ),
    yours(
      'ocf:node-offline:readmit-after:1800',
      CLUSTER,
      'With `on-return:readmit`: for how many seconds the node must be healthy first; 60 to 86400.',
      '600',
    ),
    yours(
      'ocf:node-offline:return-wait:120',
      CLUSTER,
      'So many seconds a node [may take to return](planned-work.md#when-a-fencing-waits) before it is fenced; 0 to 900.',
      '60',
    ),
    yours(
      'ocf:node-offline:on-shutdown:failover',
      CLUSTER,
      'A node that was [shut down with its instances](nodes-that-stay-away.md#after-a-clean-shutdown) is fenced after so many minutes; 1 to 1440.',
      'never',
    ),
    yours(
      'ocf:node-offline:on-shutdown:migrate',
      CLUSTER,
      'After `reboot` or `poweroff` a node waits so long for [its instances to migrate](reboots.md#let-the-instances-migrate-first); 1 to 25. They return after its boot.',
      'they stop with the node',
    ),
    yours(
      'ocf:node-offline:use-poweroff',
      CLUSTER,
      "A node that is marked offline is also switched off with Ganeti's out-of-band program, or [shunned](shunning.md).",
    ),
    yours(
      'ocf:node-offline:use-powercycle',
      CLUSTER,
      'A node that has left Corosync, still answers and cannot be fenced is [rebooted through its noded](nodes-that-stay-away.md#a-power-cycle-through-ganeti). Its new boot ID counts as its fencing.',
    ),
  ],
};

const BALANCING: TagGroup = {
  title: 'Balancing',
  text: 'If two tags contradict each other, the one that moves fewer instances counts.',
  tags: [
    yours(
      'ocf:balance:on',
      CLUSTER,
      'The maintenance daemon [balances the cluster](balancing.md) with `hbal`.',
      'no balancing',
    ),
    yours(
      'ocf:balance:threshold:0.5',
      CLUSTER,
      'A move must lower the score of `hbal` by more than this.',
      '0.1',
    ),
    yours(
      'ocf:balance:interval:3600',
      CLUSTER,
      'The seconds between two runs of `hbal`; 600 to 86400.',
      '600',
    ),
    yours(
      'ocf:balance:disk-moves',
      CLUSTER,
      'DRBD instances may get other secondary nodes, which copies their disks.',
      'no disk is copied',
    ),
    yours(
      'ocf:balance:load:mond',
      CLUSTER,
      '`hbal` also compares the CPU load that `ganeti-mond` measures.',
      'memory, disks and virtual CPUs count',
    ),
    yours('ocf:balance:load:mond-xen', CLUSTER, 'The same, for clusters with Xen.'),
  ],
};

const PLACEMENT: TagGroup = {
  title: 'Placement',
  text: "These are Ganeti's own tags: see `man hbal`. ganeti-ha obeys them when it [chooses a node](placement.md) for an instance.",
  tags: [
    yours(
      'htools:iextags:PREFIX',
      CLUSTER,
      'Instances with the same tag `PREFIX:…` are kept on different nodes.',
    ),
    yours(
      'htools:nlocation:PREFIX',
      CLUSTER,
      'Nodes with the same tag `PREFIX:…` are in one location, and may fail together.',
    ),
    yours(
      'htools:desiredlocation:PREFIX',
      CLUSTER,
      'An instance with a tag `PREFIX:…` prefers the nodes of that location.',
    ),
    yours(
      'htools:migration:PREFIX',
      CLUSTER,
      'An instance migrates only to a node that has all tags `PREFIX:…` of its old node.',
    ),
    yours(
      'htools:allowmigration:FROM::TO',
      CLUSTER,
      'A node with the migration tag TO also takes instances from nodes with the tag FROM.',
    ),
  ],
};

const ACCEPTED: TagGroup = {
  title: 'Warnings that you accept',
  text: 'Each of these ends one warning of [`gnt-ha check`](check.md). The risk stays.',
  tags: [
    yours(
      `${ACCEPT_PREFIX}no-fencing-wait`,
      CLUSTER,
      'A node whose guests are well [may be fenced at once](planned-work.md#without-gnt-ha-setup).',
    ),
    yours(
      `${ACCEPT_PREFIX}bmc-only`,
      CLUSTER,
      'A node whose [BMC dies with it](power-loss.md) cannot be fenced.',
    ),
    yours(`${ACCEPT_PREFIX}dns`, CLUSTER, 'A failover may [wait for a name server](dns.md).'),
    yours(`${ACCEPT_PREFIX}single-link`, CLUSTER, 'Corosync has only one network.'),
    yours(
      `${ACCEPT_PREFIX}no-notifications`,
      CLUSTER,
      'ganeti-ha [tells nobody](notifications.md) of a failure.',
    ),
  ],
};

export const SETTINGS: readonly TagGroup[] = [MODE, REPAIRS, NODES, BALANCING, PLACEMENT, ACCEPTED];
