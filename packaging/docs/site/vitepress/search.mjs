// The site's search, which runs in the browser. VitePress sends the functions for MiniSearch there as source text,
// so they must not use anything outside their own bodies.

/**
 * Drops the filler words of a question, reduces "fence", "fenced" and "fencing" to one term, and replaces common
 * synonyms with the word that the pages use.
 */
function processTerm(term) {
  const word = term.toLowerCase();
  const fillers = `a an and are be but can did do does for get got had has have how i in is it me my now of our right s t
    the to was we were what where will`;
  if (fillers.split(/\s+/).includes(word)) return null;
  const synonyms = [
    [/^(vm|guest)s?$/, 'instance'],
    [/^(host|server)s?$/, 'node'],
    [/^(dead|die[sd])$/, 'down'],
    [/^(cannot|didn|doesn|don|isn|won)$/, 'not'],
    [/^(stonith|stonithed)$/, 'fence'],
    [/^(idrac|ilo)$/, 'bmc'],
    [/^emails?$/, 'mail'],
  ];
  const [, usual = word] = synonyms.find(([pattern]) => pattern.test(word)) ?? [];
  return usual.replace(/(?<=\w{3})(ing|ed|es|e|(?<!s)s)$/, '');
}

/** A guide answers a question better than the reference does, and urgent questions are about recovery. */
function boostDocument(id) {
  if (id.includes('/how-to/recover')) return 3;
  if (id.includes('/how-to/')) return 2;
  return id.includes('/reference/') ? 0.6 : 1;
}

/** Indexes a reason code as one result, because all codes have the same subheadings. */
function renderForIndex(source, env, markdown) {
  const isReason = env.relativePath.startsWith('reference/reasons/');
  return markdown.render(isReason ? source.replaceAll(/^## .*$/gm, '') : source, env);
}

export const search = {
  provider: 'local',
  options: {
    detailedView: true,
    _render: renderForIndex,
    miniSearch: {
      options: { processTerm },
      searchOptions: {
        boost: { title: 4, text: 2, titles: 1 },
        boostDocument,
        // Tolerates a typing error in a long word, but never finds one reason code for another.
        fuzzy: (term) => (/^\D{6,}$/.test(term) ? 1 : false),
        prefix: (_term, index, terms) => index === terms.length - 1,
      },
    },
  },
};
