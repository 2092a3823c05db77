// Port 1816 answers only the nodes and the allowed networks, from a process without privileges.

import assert from 'node:assert/strict';
import { before } from 'node:test';
import { HTTP_PATHS } from '../../../src/monitoring/http-paths.ts';
import { masterOf } from '../instances.ts';
import { type Lab, NotYet } from '../lab.ts';
import { clusterAddress } from '../network.ts';
import { outsiderAddress, runOnOutsider } from '../outsider.ts';
import { openCluster } from './open-lab.ts';
import { closeAfterTests } from './own-lab.ts';
import { createSteps, runStep, waitUntilSucceeds } from './steps.ts';

const CURL = `curl --noproxy '*' -sSm 10 http://${clusterAddress}:1816`;

const ALLOW = `gnt-ha setup --set web.allow+=${outsiderAddress}`;

const REFUSAL = `This address is not allowed. To allow it, run on the Ganeti master:\n${ALLOW}\n`;

const SERVER = '$(pgrep -f "ganeti-ha-htt[p] ")';

let lab: Lab;

before(async () => {
  lab = await openCluster({ hosts: 3, snippet: 'setup' });
});

closeAfterTests(() => lab);

const step = createSteps();

const onMaster = async (line: string): Promise<string> => await runStep(lab, await masterOf(lab), line);

async function waitForOutsider(path: string, isWanted: (text: string) => boolean): Promise<void> {
  const ask = async (): Promise<true | NotYet> => {
    const text = await runOnOutsider(lab, CURL + path);
    return isWanted(text) || new NotYet(text);
  };
  await lab.waitFor(`the outsider's answer for ${path}`, ask, 120_000, 1_000);
}

const waitUntilOutsiderReads = () => waitForOutsider('/ui', (text) => text.includes('<h1'));

async function assertOnlyNodesRead(): Promise<void> {
  for (const host of await lab.hostsOn()) {
    await waitUntilSucceeds(lab, host, `${CURL}/metrics | grep ^ganeti_ha`);
  }

  const requests = [...HTTP_PATHS, '/unknown', '/ui -X POST', `/ui -H 'X-Forwarded-For: 127.0.0.1'`];
  for (const request of requests) assert.equal(await runOnOutsider(lab, CURL + request), REFUSAL, request);
}

step('the nodes read the page, and a host outside the cluster learns only how to be allowed', async () => {
  await assertOnlyNodesRead();
});

step('the server runs as a user of its own, and cannot gain privileges', async () => {
  assert.match(await onMaster(`ps -o user:20=,group:20= ${SERVER}`), /^ganeti-ha-http +ganeti-ha-http\n$/);

  const status = await onMaster(`cat /proc/${SERVER}/status`);
  for (const line of [/^NoNewPrivs:\s1$/m, /^CapPrm:\s0+$/m, /^Groups:\s*$/m]) assert.match(status, line);
});

step('an unattended setup names the command for the address of its session, and allows nothing', async () => {
  const session = `SSH_CONNECTION='${outsiderAddress} 50000 ${clusterAddress} 22'`;
  const output = await onMaster(`${session} gnt-ha setup --yes --set nodes.cooldown=601`);
  assert.ok(output.includes(ALLOW), output);
  await assertOnlyNodesRead();
});

step('the next master refuses the outsider, too', async () => {
  await onMaster('gnt-ha switchover h2');
  await assertOnlyNodesRead();
});

step('the advised command lets the outsider in, and its removal out, without a restart', async () => {
  const server = await onMaster(`echo ${SERVER}`);
  await onMaster(`${ALLOW} --yes`);
  await waitUntilOutsiderReads();

  await onMaster('gnt-ha setup --yes --set web.allow=');
  await waitForOutsider('/ui', (text) => text === REFUSAL);
  assert.equal(await onMaster(`echo ${SERVER}`), server);
});

step('a person accepts the offer of setup, and still reads the page after the master has died', async () => {
  const setup = `SSH_CONNECTION="${outsiderAddress} 50000 ${clusterAddress} 22" gnt-ha setup`;
  const output = await onMaster(
    `while echo y; do sleep 2; done | script --quiet --return --command '${setup}' /dev/null`,
  );
  assert.ok(output.includes(`Also allow ${outsiderAddress}`), output);
  await waitUntilOutsiderReads();

  await lab.kill(await masterOf(lab));
  await waitUntilOutsiderReads();
});
