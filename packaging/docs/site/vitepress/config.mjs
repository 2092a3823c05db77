// The configuration of VitePress. packaging/docs/site/main.ts runs it in build/site-tool, on a copy of docs/.

import { existsSync, readFileSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { checkQuestions } from './questions.mjs';
import { search } from './search.mjs';

const PROJECT = resolve('../..');
/** The workflow sets these: the site's path on its host, and the address of the repository's files. */
const { SITE_BASE = '/', SITE_SOURCE_URL } = process.env;
const SECTIONS = {
  tutorials: 'Tutorials',
  'how-to': 'How-to guides',
  explanation: 'Explanation',
  reference: 'Reference',
  internals: 'For maintainers',
};

/** Lists the pages with the order and the names that the index gives them. A page's last link counts. */
function sidebar() {
  const links = [...readFileSync('pages/contents.md', 'utf8').matchAll(/\[([^\]]+)\]\(([^)#]+\.md)\)/g)]
    .map(([, text, path]) => ({ text: text.replace(/^./, (first) => first.toUpperCase()), link: `/${path}` }))
    .filter((item, _index, all) => item === all.findLast(({ link }) => link === item.link));
  return Object.entries(SECTIONS).map(([folder, text]) => ({
    text,
    items: links.filter(({ link }) => link.startsWith(`/${folder}/`)),
  }));
}

/** A link that leaves docs/ leads to the repository. If its address is unknown, the text names the file instead. */
function rewriteLinks(tokens, page) {
  for (const [index, token] of tokens.entries()) {
    const href = token.type === 'link_open' ? token.attrGet('href') : null;
    if (href === null || /^(#|\/|\w+:)/.test(href)) continue;
    const target = join('docs', dirname(page), href);
    const [file] = target.split('#');
    if (!existsSync(join(PROJECT, file))) throw new Error(`docs/${page} has a dead link: ${href}`);
    if (file.startsWith('docs/')) {
      token.attrSet('href', href.replace('README.md', 'contents.md'));
    } else if (SITE_SOURCE_URL) {
      token.attrSet('href', `${SITE_SOURCE_URL}/${target}`);
    } else {
      const close = tokens.slice(index).find(({ type }) => type === 'link_close');
      const name = tokens[index + 1].content === file ? '' : `${file} `;
      Object.assign(token, { type: 'text', content: '' });
      Object.assign(close, { type: 'text', content: ` (${name}in the source tree)` });
    }
  }
}

export default {
  title: 'ganeti-ha',
  description: 'High availability for Ganeti clusters on Pacemaker and Corosync',
  base: SITE_BASE,
  srcDir: 'pages',
  metaChunk: true,
  buildEnd: checkQuestions,
  head: [
    ['link', { rel: 'icon', href: 'data:,' }],
    // On a phone, a wide table scrolls instead of showing one word per line.
    ['style', {}, '@media (max-width: 640px) { .vp-doc td { min-width: 11em } }'],
    // Beside the sidebar, a long command wraps instead of hiding its last options.
    ['style', {}, '@media (min-width: 960px) { .vp-doc div.language-sh code { white-space: pre-wrap } }'],
  ],
  // Addresses of the lab are not pages of the site. Any other dead link fails the build.
  ignoreDeadLinks: 'localhostLinks',
  // The search index is one large file, which is loaded only for a search.
  vite: { build: { chunkSizeWarningLimit: 1500 } },
  markdown: {
    // Anchors and braces mean the same as on GitHub.
    anchor: {
      slugify: (heading) =>
        heading
          .toLowerCase()
          .replaceAll(/[^\w\- ]/g, '')
          .replaceAll(' ', '-'),
    },
    attrs: { disable: true },
    config(markdown) {
      markdown.core.ruler.push('repository-links', ({ tokens, env }) => {
        for (const { children } of tokens) rewriteLinks(children ?? [], env.relativePath);
      });
    },
  },
  themeConfig: {
    nav: [
      { text: 'Get started', link: '/tutorials/getting-started' },
      { text: 'Recover', link: '/how-to/recover' },
      { text: 'Reason codes', link: '/reference/reason-codes' },
      { text: 'All pages', link: '/contents' },
    ],
    sidebar: sidebar(),
    outline: [2, 3],
    search,
  },
};
