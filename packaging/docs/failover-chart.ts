// Draws the chart of the benchmarks page from the tables of that page.

export const BENCHMARKS_PAGE = 'docs/explanation/benchmarks.md';

export const FAILOVER_CHART_FILE = 'docs/images/failover-time.svg';

const WIDTH = 560;
const MARGIN = 20;
const BAR_WIDTH = WIDTH - 2 * MARGIN;
const BAR_HEIGHT = 26;
const ROW_HEIGHT = 60;

/** The columns of both tables. */
const VICTIMS = ['A plain node dies', 'The master dies'];

/** The steps of a failover in their order. Key: the class that gives the step its color. */
const STEPS = {
  fencing: 'Detection and fencing',
  master: 'New master',
  offline: 'Node marked offline',
  start: 'Guest started',
  boot: 'Guest boots',
};

const REFERENCES = [
  { storage: 'shared storage', way: "Ganeti's commands" },
  { storage: 'DRBD', way: 'example agents and harep' },
];

const STYLE = `
    svg { --page: #fff; --edge: #b6bfc9; --ink: #1f2328; --soft: #57606a; --track: #e6eaef }
    @media (prefers-color-scheme: dark) {
      svg { --page: #12161c; --edge: #4a5461; --ink: #e9eef4; --soft: #a6b0bc; --track: #333c48 }
    }
    text { font-family: system-ui, "Segoe UI", Helvetica, Arial, sans-serif; font-size: 15px; fill: var(--ink) }
    rect { stroke: var(--page) }
    .page { fill: var(--page); stroke: var(--edge) }
    .title { font-size: 17px; font-weight: 600 }
    .note { fill: var(--soft) }
    .value { fill: #1f2328; text-anchor: middle }
    .end { text-anchor: end }
    .track { fill: var(--track) }
    .fencing { fill: #ffa8a0 }
    .master { fill: #d2b3ff }
    .offline { fill: #ffd580 }
    .start, .ours { fill: #8cc4ff }
    .boot { fill: #93e0a5 }`;

/** Returns an SVG of the steps of a failover, and of its time beside the references. Throws if a row is missing. */
export function drawFailoverChart(page: string): string {
  const comparisonTop = 160 + VICTIMS.length * ROW_HEIGHT;
  const height = comparisonTop + 44 + REFERENCES.length * VICTIMS.length * ROW_HEIGHT;

  return [
    `<svg xmlns="http://www.w3.org/2000/svg" width="${WIDTH}" height="${height}" viewBox="0 0 ${WIDTH} ${height}" role="img">`,
    `<!-- Written by npm run generate, from the tables in ${BENCHMARKS_PAGE}. -->`,
    '<title>Where the time of a failover goes, and how it compares with Ganeti alone</title>',
    `<style>${STYLE}\n  </style>`,
    `<rect x="0.5" y="0.5" width="${WIDTH - 1}" height="${height - 1}" rx="12" class="page"/>`,
    ...drawSteps(page, 34),
    ...drawComparison(page, comparisonTop),
  ]
    .join('\n  ')
    .concat('\n</svg>\n');
}

function drawSteps(page: string, top: number): readonly string[] {
  const totals = VICTIMS.map((_, column) =>
    readMedian(page, 'power cut -> guest on shared storage answers', column),
  );
  const scale = BAR_WIDTH / Math.max(...totals);

  const legend = Object.entries(STEPS).flatMap(([step, name], index) => {
    const x = MARGIN + ([0, 200, 326][index % 3] ?? 0);
    const y = top + 48 + Math.floor(index / 3) * 22;
    return [drawBox(x, y - 12, 14, step, 14), drawText(x + 20, y, name)];
  });

  const rows = totals.flatMap((total, column) => {
    const y = top + 102 + column * ROW_HEIGHT;
    const segments = listSegments(page, column, total).flatMap(({ step, from, to }) => [
      drawBox(MARGIN + from * scale, y + 7, (to - from) * scale, step),
      drawText(MARGIN + ((from + to) / 2) * scale, y + 25, (to - from).toFixed(1), 'value'),
    ]);
    return [drawText(MARGIN, y, `${VICTIMS[column]}: ${total.toFixed(1)} seconds`), ...segments];
  });

  return [
    drawText(MARGIN, top, 'Where the time goes', 'title'),
    drawText(MARGIN, top + 21, 'From the power cut until a guest on shared storage answers', 'note'),
    ...legend,
    ...rows,
  ];
}

/** A step with its beginning and its end, in seconds since the power cut. */
interface Segment {
  readonly step: string;
  readonly from: number;
  readonly to: number;
}

function listSegments(page: string, column: number, total: number): readonly Segment[] {
  const fenced = readMedian(page, 'power cut -> fencing', column);
  const afterFencing = (event: string): number => fenced + readMedian(page, `fencing -> ${event}`, column);
  const ends: Record<keyof typeof STEPS, number> = {
    fencing: fenced,
    master: afterFencing('new master'),
    offline: afterFencing('end of the offline job'),
    start: afterFencing('guest process'),
    boot: total,
  };

  const segments = Object.entries(ends).map(([step, to], index, all) => ({
    step,
    from: all[index - 1]?.[1] ?? 0,
    to,
  }));
  if (segments.some(({ from, to }) => to < from)) {
    throw new Error(`In ${BENCHMARKS_PAGE}, a step of the failover ends before the previous one.`);
  }
  return segments.filter(({ from, to }) => to > from);
}

function drawComparison(page: string, top: number): readonly string[] {
  const cases = REFERENCES.flatMap((reference) => VICTIMS.map((_, column) => ({ ...reference, column })));

  const rows = cases.flatMap(({ storage, way, column }, index) => {
    const y = top + 52 + index * ROW_HEIGHT;
    const ratio = readRatio(page, `${storage}: ${way}`, column);
    const ours = Math.min(ratio, 1) * BAR_WIDTH;
    return [
      drawText(MARGIN, y, `${VICTIMS[column]}, with a guest on ${storage}`),
      drawBox(MARGIN, y + 7, BAR_WIDTH, 'track'),
      drawBox(MARGIN, y + 7, ours, 'ours'),
      drawText(MARGIN + ours + 8, y + 25, `ganeti-ha: ${Math.round(100 * ratio)}%`),
      drawText(WIDTH - MARGIN - 8, y + 25, `${way}: 100%`, 'end'),
    ];
  });

  return [
    drawText(MARGIN, top, 'Compared with Ganeti alone', 'title'),
    drawText(MARGIN, top + 21, "From the fencing until the guest's process runs", 'note'),
    ...rows,
  ];
}

/** Returns the ratio below the row of a reference. The benchmark has computed it before it rounded the medians. */
function readRatio(page: string, reference: string, column: number): number {
  const [, below = ''] = page.split(`\n| ${reference} |`);
  return readMedian(below.replaceAll('**', ''), 'ratio', column);
}

/** Returns the median in a column of the row with this title. A dash means that the step does not occur, and is 0. */
function readMedian(page: string, title: string, column: number): number {
  const row = page.split('\n').find((line) => line.startsWith(`| ${title} |`) && /\d/.test(line));
  const cell = row?.split('|')[column + 2]?.trim();
  if (cell === undefined) throw new Error(`${BENCHMARKS_PAGE} has no figure in the row "${title}".`);

  return cell === '-' ? 0 : Number.parseFloat(cell);
}

function drawBox(x: number, y: number, width: number, style: string, height = BAR_HEIGHT): string {
  return `<rect x="${x.toFixed(1)}" y="${y}" width="${width.toFixed(1)}" height="${height}" rx="3" class="${style}"/>`;
}

function drawText(x: number, y: number, text: string, style?: string): string {
  return `<text x="${x.toFixed(1)}" y="${y}"${style === undefined ? '' : ` class="${style}"`}>${text}</text>`;
}
