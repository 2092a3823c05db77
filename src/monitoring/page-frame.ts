// What is around the content of the page: its policy, its style sheet, and the script that refreshes it.

import { createHash } from 'node:crypto';
import { type Html, html } from './html.ts';

const REFRESH_SECONDS = 5;

/**
 * A browser that reloads the page gives up when the master dies, which is when the page is needed. This goes on asking,
 * and says meanwhile how old the page is.
 */
const SCRIPT: Html = {
  html: `
let freshMs = Date.now();
async function refresh() {
  try {
    const answer = await fetch(location.href, { cache: 'no-store', signal: AbortSignal.timeout(10000) });
    const page = new DOMParser().parseFromString(await answer.text(), 'text/html');
    const main = page.querySelector('main');
    for (const { id } of document.querySelectorAll('details[open]')) page.getElementById(id)?.setAttribute('open', '');
    if (answer.ok && main !== null) {
      if (getSelection().isCollapsed) document.querySelector('main').replaceWith(main), (freshMs = Date.now());
      document.title = page.title;
    }
  } catch {}
  setTimeout(refresh, ${REFRESH_SECONDS * 1_000});
}
setTimeout(refresh, ${REFRESH_SECONDS * 1_000});
setInterval(() => {
  const seconds = Math.round((Date.now() - freshMs) / 1000);
  const note = document.getElementById('old');
  note.hidden = seconds <= ${3 * REFRESH_SECONDS};
  note.textContent = 'These data are ' + seconds + ' s old. This page keeps asking the master.';
  if (!note.hidden) document.title = 'no new data';
}, 1000);
`,
};

const SCRIPT_HASH = createHash('sha256').update(SCRIPT.html).digest('base64');

/** The policy forbids each other script and all external content, in case something is not escaped after all. */
export function wholePage(title: string, body: Html): string {
  const page = html`<!doctype html>
<html lang="en">
<head>
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<meta http-equiv="Content-Security-Policy" content="default-src 'none'; connect-src 'self'; style-src 'unsafe-inline'; script-src 'sha256-${SCRIPT_HASH}'">
<noscript><meta http-equiv="refresh" content="${2 * REFRESH_SECONDS}"></noscript>
<title>${title}</title>
<style>${STYLE}</style>
</head>
<body>
<p id="old" class="old" role="alert" hidden></p>
<main>
${body}
</main>
<script>${SCRIPT}</script>
</body>
</html>
`;
  return page.html;
}

/** All colours of texts have a contrast of 7:1 or more to the background of a card. */
const STYLE: Html = {
  html: `
:root {
  color-scheme: light dark;
  --page: #f3f4f6; --card: #fff; --text: #16191d; --quiet: #434a54; --line: #dde1e6;
  --idle: #434a54; --good: #0f5c26; --busy: #0a4a9e; --warn: #6f4400; --bad: #9f0d24;
}
@media (prefers-color-scheme: dark) {
  :root {
    --page: #0e1116; --card: #171b21; --text: #e8ecf0; --quiet: #a9b2bc; --line: #2c323a;
    --idle: #a9b2bc; --good: #7fdc98; --busy: #8cc4ff; --warn: #edc55c; --bad: #ffa6a6;
  }
}
.idle { --tone: var(--idle); } .good { --tone: var(--good); } .busy { --tone: var(--busy); }
.warn { --tone: var(--warn); } .bad { --tone: var(--bad); }
* { box-sizing: border-box; margin: 0; padding: 0; }
body {
  max-width: 80rem; margin: auto; padding: .75rem;
  background: var(--page); color: var(--text);
  font: 1rem/1.45 Inter, system-ui, sans-serif; overflow-wrap: anywhere;
}
main { display: grid; grid-template-columns: minmax(0, 1fr); gap: .75rem; }
.old { position: sticky; top: 0; z-index: 1; margin-bottom: .75rem; padding: .75rem 1rem; border-radius: .5rem; }
.old { background: var(--bad); color: var(--card); font-weight: 600; }
#old:not([hidden]) + main { filter: grayscale(1); opacity: .7; }
header, section, article { padding: .75rem 1rem; background: var(--card); border: 1px solid var(--line); border-radius: .5rem; }
header { border-left: .4rem solid var(--tone); background: color-mix(in srgb, var(--tone) 7%, var(--card)); }
h1 { margin: .25rem 0; color: var(--tone); font-size: 1.6rem; line-height: 1.25; }
h2, h3 { font-size: 1rem; }
header > p:first-child, small, summary, footer { color: var(--quiet); font-size: .875rem; }
summary { cursor: pointer; padding: .25rem 0; }
ul, ol { list-style: none; }
code { display: inline-block; padding: 0 .25rem; border-radius: .25rem; background: var(--page); font-size: .875em; }
strong { flex: none; padding: 0 .5rem; border: 1px solid; border-radius: 1rem; color: var(--tone); font-size: .8rem; }
a { color: var(--busy); }
.problems li { display: flex; gap: .5rem; align-items: baseline; margin-top: .5rem; }
#failure > p { margin-bottom: .5rem; }
.timeline li { display: grid; grid-template-columns: 1fr auto; gap: 0 .75rem; align-items: center; padding: .15rem 0; font-size: .9rem; }
.timeline time { text-align: right; white-space: nowrap; font-variant-numeric: tabular-nums; }
.timeline div { grid-column: 1 / -1; position: relative; height: .7rem; background: var(--page); border-radius: .2rem; }
.timeline i { position: absolute; height: 100%; min-width: .25rem; border-radius: .2rem; background: var(--tone); }
.cards { display: grid; grid-template-columns: repeat(auto-fill, minmax(min(100%, 17rem), 1fr)); gap: .75rem; align-items: start; }
article { border-top: .25rem solid var(--tone); }
article h3 { display: flex; justify-content: space-between; align-items: center; gap: .5rem; margin-bottom: .25rem; }
article li { display: flex; flex-wrap: wrap; gap: 0 .5rem; align-items: baseline; padding: .25rem 0; border-top: 1px solid var(--line); }
article li b { margin-right: auto; font-weight: 500; }
article li small.warn { color: var(--tone); }
article li span { color: var(--tone); font-size: .875rem; font-weight: 600; }
@media (min-width: 48rem) {
  body { padding: 1.25rem; }
  .timeline li { grid-template-columns: minmax(0, 2fr) 4.5rem minmax(0, 4fr); }
  .timeline div { grid-column: auto; height: .9rem; }
}
`,
};
