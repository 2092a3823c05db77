// A real browser on a host of the lab. The lab needs `BROWSER_PACKAGES`.

import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type Browser, chromium } from 'playwright-core';
import type { Lab } from './cluster.ts';

export const BROWSER_PACKAGES = ['chromium', 'fonts-inter', 'fonts-dejavu-core'];

/** Starts Chromium on a host. Playwright drives it through pipes, and needs no route into the lab. */
export async function openBrowser(lab: Lab, host: string): Promise<Browser> {
  const enter = await lab.enterCommand(host, ['env', 'HOME=/root', 'chromium']);
  const executablePath = join(lab.paths.run, 'chromium');
  const words = enter.map((word) => `'${word.replaceAll("'", `'\\''`)}'`);
  writeFileSync(executablePath, `#!/bin/sh\nexec ${words.join(' ')} "$@"\n`, { mode: 0o755 });

  return await chromium.launch({ executablePath, args: ['--disable-gpu', '--no-proxy-server'] });
}
