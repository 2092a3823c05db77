// The tags that store settings, and those that an administrator sets.

import { SETTING_KEYS } from '../../../src/cluster/rules/setting-tags.ts';
import {
  OFFLINE_WITHOUT_FENCING_SETTING,
  SETTINGS,
  type Setting,
} from '../../../src/cluster/rules/settings.ts';
import { AUTOREPAIR_PREFIX, UNPROTECTED_INSTANCE_TAG } from '../../../src/repair/tags.ts';
import { describeDefault, PRECEDENCE } from '../settings/tree.ts';
import type { Tag, TagGroup } from './tag.ts';

const CLUSTER = ['cluster'] as const;
const INSTANCE = ['instance'] as const;
const NEAREST = ['instance', 'group', 'cluster'] as const;

function yours(name: string, on: Tag['on'], meaning: string, fallback = ''): Tag {
  return { name, on, setBy: 'you', meaning, fallback };
}

/** These settings can be overridden by the same tag on an instance or a node group. */
const OVERRIDABLE = ['repairs.policy', 'repairs.priority', 'repairs.prefer-availability'];

/** Returns values to show. `NUMBER` and `VALUE` are placeholders. */
function listSamples(setting: Setting): readonly (string | boolean)[] {
  if (setting.type === 'flag') return [setting.tagged];
  if (setting.type === 'choice') return setting.values.filter((value) => value !== setting.default);
  return setting.type === 'number' ? ['NUMBER'] : ['VALUE'];
}

const STORED: TagGroup = {
  title: 'Settings',
  text: `\`gnt-ha setup\` writes these cluster tags from the [configuration file](../how-to/configure.md). Set them yourself only if you do not use setup.\n${PRECEDENCE}`,
  tags: SETTING_KEYS.flatMap((key) => {
    const setting: Setting = SETTINGS[key];
    return listSamples(setting).map((value) => ({
      name: setting.type === 'flag' ? setting.tag : `${setting.tag}${value}`,
      on: OVERRIDABLE.includes(key) ? NEAREST : CLUSTER,
      setBy: 'setup, or you',
      meaning: `[\`${key}: ${value}\`](settings.md#${key.split('.')[0]})`,
      fallback: describeDefault(setting),
    }));
  }),
};

const WITHOUT_KEY: TagGroup = {
  title: 'Tags without a key in the configuration file',
  text: 'Setup never changes these.',
  tags: [
    yours(`${AUTOREPAIR_PREFIX}suspend`, NEAREST, 'Suspends repairs until you remove the tag.'),
    yours(
      `${AUTOREPAIR_PREFIX}suspend:1763740800`,
      NEAREST,
      'Suspends repairs until this time, in seconds since 1970.',
    ),
    yours(
      UNPROTECTED_INSTANCE_TAG,
      INSTANCE,
      'You accept that this instance would stay down if its node died.',
      '[`gnt-ha check`](checks.md) warns',
    ),
    yours(
      `${OFFLINE_WITHOUT_FENCING_SETTING.tag}lost`,
      CLUSTER,
      OFFLINE_WITHOUT_FENCING_SETTING.description,
      OFFLINE_WITHOUT_FENCING_SETTING.default,
    ),
  ],
};

const PLACEMENT: TagGroup = {
  title: 'Placement',
  text: "These are Ganeti's own tags: see `man hbal`. ganeti-ha obeys them when it [chooses a node](../how-to/repair-policy.md) for an instance.",
  tags: [
    yours(
      'htools:iextags:PREFIX',
      CLUSTER,
      'Instances with the same tag `PREFIX:…` are kept on different nodes where possible.',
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

export const SETTING_TAGS: readonly TagGroup[] = [STORED, WITHOUT_KEY, PLACEMENT];
