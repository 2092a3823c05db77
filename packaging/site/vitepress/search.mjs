// The site's search, which runs in the browser. VitePress sends the functions for MiniSearch there as source text,
// so they must not use anything outside their own bodies.

/** Drops the filler words of a question, and reduces "fence", "fenced" and "fencing" to one term. */
function processTerm(term) {
  const word = term.toLowerCase();
  if (/^(an?|and|are|can|did|do|does|for|ha[sd]|how|i|in|is|it|my|of|s|t|the|to|was|what)$/.test(word))
    return null;
  return word.replace(/(?<=\w{3})(ing|ed|es|e|(?<!s)s)$/, '');
}

/** A guide answers a question better than the reference does. */
function boostDocument(id) {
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
        boostDocument,
        // Tolerates a typing error in a long word, but never finds one reason code for another.
        fuzzy: (term) => (/^\D{6,}$/.test(term) ? 1 : false),
        prefix: (_term, index, terms) => index === terms.length - 1,
      },
    },
  },
};
