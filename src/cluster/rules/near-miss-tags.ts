// Recognizes tags that were probably meant for ganeti-ha, although they are misspelled or on the wrong object.
// These rules are wider than the tags that we accept, and apply only to tags that have no meaning as written.

function splitIntoWords(tag: string): readonly string[] {
  const joined = tag.toLowerCase().replaceAll(/auto[\W_]repair/g, 'autorepair');
  return joined.match(/[a-z0-9]+/g) ?? [];
}

/** Matches our prefix in any spelling, and the two tags that switch ganeti-ha off after any other prefix. */
const OWN_TAG = /^(?:ocf|ofc|cof|0cf)[\W_]|^(?:[\w-]+:)?(?:observe[\W_]?only|repairs?[\W_]off)$/i;

/** Whether a tag has our prefix `ocf:`, or was probably meant to have it. */
export function resemblesOwnTag(tag: string): boolean {
  return OWN_TAG.test(tag);
}

/** The words of `ganeti:watcher:autorepair:suspend`. Two of them are enough to recognize that tag. */
const AUTOREPAIR_WORDS = [/^ganeti$/, /^watcher$/, /^(?:no)?autorepairs?$/, /^(?:suspend|no$)/];

const RESTRICTING_WORD = /^(?:observ|suspend|pause|disable|keep|norepair|autorepair)/;

const RESTRICTING_VALUE = /^(?:off|offline|no|none|never|false|0)$/;

/** The groups of settings that do not concern the handling of a failure. */
const HARMLESS_GROUP = /^(?:balance|web|check)$/;

/**
 * Whether the author of a tag that has no meaning probably wanted to restrict what happens after a failure.
 * Any repair policy counts, because it may be weaker than the inherited one.
 * Scenario: `a-suspend-tag-with-a-capital-blocks-the-reinstallation`.
 */
export function looksProtective(tag: string): boolean {
  const words = splitIntoWords(tag);
  const [first = '', second = ''] = words;

  const autorepairWords = AUTOREPAIR_WORDS.filter((known) => words.some((word) => known.test(word)));
  if (autorepairWords.length >= 2 || /^(?:no)?autorepair/.test(first)) return true;
  if (!resemblesOwnTag(tag) || HARMLESS_GROUP.test(second)) return false;

  return words.some((word) => RESTRICTING_WORD.test(word)) || RESTRICTING_VALUE.test(words.at(-1) ?? '');
}
