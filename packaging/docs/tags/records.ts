// The tags in which ganeti-ha keeps its own records.

import {
  formatInstanceMovedTag,
  formatInstanceStoppedTag,
  formatRollingMaintenanceTag,
} from '../../../src/maintenance/rules/tags.ts';
import { AUTOREPAIR_PREFIX } from '../../../src/repair/tags.ts';
import { WAS_MASTER_CAPABLE_TAG } from '../../../src/setup/rules/remote.ts';
import { formatReplacedDrbdCopyTag, KEEP_VOLUMES_TAG } from '../../../src/state/former-node-tags.ts';
import { formatEndedIncidentTag } from '../../../src/state/incident-tags.ts';
import {
  FENCING_REHEARSAL_TAG,
  MAINTENANCE_TAG,
  SHUTDOWN_TAG,
  WAS_DRAINED_TAG,
  WAS_STANDBY_TAG,
} from '../../../src/state/maintenance-tags.ts';
import type { Tag, TagGroup } from './tag.ts';

const INSTANCE = ['instance'] as const;
const NODE = ['node'] as const;

const REPAIR = 'a repair';
const DAEMON = 'the maintenance daemon';
const AGENTS = 'the agents';
const MAINTENANCE = '`gnt-ha maintenance`';

function ours(name: string, on: Tag['on'], setBy: string, meaning: string): Tag {
  return { name, on, setBy, meaning, fallback: '' };
}

export const RECORDS: TagGroup = {
  title: 'Tags that ganeti-ha sets',
  text: 'ganeti-ha keeps its records in tags, so that the next master finds them. Do not remove one unless its row says so.',
  tags: [
    ours(
      `${AUTOREPAIR_PREFIX}pending:TYPE:ID:TIME:JOBS`,
      INSTANCE,
      REPAIR,
      'A repair was requested at this time and has not finished. To request one repair regardless of the policy, add this tag with a new UUID as ID, the current Unix time, and JOBS left empty.',
    ),
    ours(
      `${AUTOREPAIR_PREFIX}result:TYPE:ID:TIME:success:JOBS`,
      INSTANCE,
      REPAIR,
      'The repair succeeded at this time.',
    ),
    ours(
      `${AUTOREPAIR_PREFIX}result:TYPE:ID:TIME:enoperm:JOBS`,
      INSTANCE,
      REPAIR,
      'The repair is not allowed by the repair policy.',
    ),
    ours(
      `${AUTOREPAIR_PREFIX}result:TYPE:ID:TIME:failure:JOBS`,
      INSTANCE,
      REPAIR,
      'The repair was abandoned, and is not retried until `gnt-ha repair --retry` removes this tag. Except after a reinstallation, it is also removed once the instance is healthy.',
    ),
    ours('ocf:repair:start:ID', INSTANCE, REPAIR, 'The instance must be started after its reinstallation.'),
    ours(
      'ocf:repair:from:NUMBER:NODE',
      INSTANCE,
      REPAIR,
      'The instance left this node because of a failure or a maintenance. [`--bring-back`](../how-to/recover.md) or the end of that maintenance returns it there. Remove the tag if the instance should stay where it is.',
    ),
    ours(
      formatReplacedDrbdCopyTag('NODE'),
      INSTANCE,
      REPAIR,
      'The DRBD copy on this node was replaced, so `--remove-old-volumes` may remove its volumes.',
    ),
    ours(
      KEEP_VOLUMES_TAG,
      INSTANCE,
      REPAIR,
      'A repair discarded data, and the old volumes may hold the only copy of it. Remove the tag when you no longer need them.',
    ),
    ours(
      'ocf:node-offline:readmitted:TIME',
      NODE,
      AGENTS,
      'ganeti-ha readmitted this node at this time. For a day, `nodes.readmit-after` does not readmit it again.',
    ),
    ours(
      'maintd:event:ID:ACTION:TIME',
      NODE,
      DAEMON,
      'The node has reported a [fault](../how-to/hardware-faults.md), and ganeti-ha is handling it.',
    ),
    ours(
      formatEndedIncidentTag('repairready', 'ID'),
      NODE,
      DAEMON,
      'The fault has been handled. [`gnt-ha readmit`](../how-to/hardware-faults.md) removes the tag.',
    ),
    ours(
      formatEndedIncidentTag('repairfailed', 'ID'),
      NODE,
      DAEMON,
      'The fault could not be handled. `gnt-ha readmit` removes the tag.',
    ),
    ours(
      formatEndedIncidentTag('repaircanceled', 'ID'),
      NODE,
      `${DAEMON}, \`gnt-ha incidents cancel\``,
      'The fault is ignored as long as the node reports it.',
    ),
    ours(MAINTENANCE_TAG, NODE, MAINTENANCE, 'The node is in [maintenance](../how-to/maintenance.md).'),
    ours(
      SHUTDOWN_TAG,
      NODE,
      DAEMON,
      'The maintenance began with a [plain reboot](../how-to/maintenance.md), and ends by itself.',
    ),
    ours(
      WAS_DRAINED_TAG,
      NODE,
      `${MAINTENANCE}, the agents`,
      'The node was drained before its maintenance or failure, and stays drained after it.',
    ),
    ours(
      WAS_STANDBY_TAG,
      NODE,
      MAINTENANCE,
      'The node was in standby before its maintenance, and stays in standby after it.',
    ),
    ours(
      formatInstanceMovedTag('INSTANCE'),
      NODE,
      MAINTENANCE,
      'This instance was moved or stopped for maintenance on this node. A name that is unusual or too long for a tag is replaced by `+` and its SHA-256 hash.',
    ),
    ours(
      formatInstanceStoppedTag('INSTANCE'),
      NODE,
      MAINTENANCE,
      'This instance was stopped for maintenance on this node. The name is written as in `moved`.',
    ),
    ours(
      formatRollingMaintenanceTag('rolling', 'ID'),
      NODE,
      MAINTENANCE,
      'The `--rolling` run with this ID has reached this node.',
    ),
    ours(
      formatRollingMaintenanceTag('boot', 'ID'),
      NODE,
      MAINTENANCE,
      'The command given to `--rolling` has started on this node. The boot ID shows whether the node has rebooted since.',
    ),
    ours(
      'ocf:maintenance:done:ID:TIME',
      NODE,
      MAINTENANCE,
      'The `--rolling` run with this ID has finished this node.',
    ),
    ours(
      FENCING_REHEARSAL_TAG,
      NODE,
      '`gnt-ha rehearse`',
      'The node is fenced for a [rehearsal](../how-to/fencing.md), so its mirrors are not replaced.',
    ),
    ours(
      WAS_MASTER_CAPABLE_TAG,
      NODE,
      '`gnt-ha setup`',
      'This [remote node](../how-to/add-remove-nodes.md) was `master_capable` before, and `gnt-ha setup --undo` restores that.',
    ),
  ],
};
