// The BMCs of all hosts. Each is an `ipmi_sim` of OpenIPMI, so the hosts fence each other with
// `fence_ipmilan`.

// ipmi_sim and Ganeti's out-of-band program switch the power with host/lab-bmc. It sends one line to this server:
//   status|off|on|reboot HOST                      the answer is "on", "off", "ok" or "error ..."
//   chassis HOST get power, chassis HOST set power 0|1     as ipmi_lan(5) describes `chassis_control`

import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { copyFileSync, mkdirSync, writeFileSync } from 'node:fs';
import { createServer, type Socket } from 'node:net';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import { bmcAddress, bmcControlPort, bmcLogin, bmcPort, hostNumber, shortName } from '../network.ts';
import { labSourceDir } from '../paths.ts';
import type { BmcState } from './messages.ts';
import type { HostBackend } from './power.ts';

/**
 * The time after which a chassis command is answered, because ipmitool repeats it after a second. A slow
 * action continues after the answer, as in a real BMC.
 */
const CHASSIS_ANSWER_MS = 600;

export class Bmc {
  state: BmcState = { fail: false, delaySeconds: 0, dead: [], saysOff: [] };
  readonly #simulators = new Map<string, ChildProcess>();
  readonly #power: HostBackend;

  constructor(power: HostBackend) {
    this.#power = power;
  }

  /** Starts all BMCs, with their files in `folder`. They end with this process. */
  async start(folder: string): Promise<void> {
    await once(createServer((socket) => this.#serve(socket)).listen(bmcControlPort, bmcAddress), 'listening');

    mkdirSync(folder, { recursive: true });
    copyFileSync(join(labSourceDir, 'host', 'lab-bmc'), join(folder, 'lab-bmc'));
    writeFileSync(join(folder, 'bmc.emu'), EMULATION);

    for (const host of this.#power.config().hosts) {
      writeFileSync(join(folder, `${host}.conf`), lanConfiguration(host));
      const simulator = ['ipmi_sim', '-n', '-p', '-c', `${host}.conf`, '-f', 'bmc.emu', '-s', '.'];
      const args = ['--pdeathsig', 'KILL', ...this.#power.bmcPrefix, ...simulator];
      this.#simulators.set(
        host,
        spawn('setpriv', args, { cwd: folder, stdio: ['ignore', 'inherit', 'inherit'] }),
      );
    }
  }

  /** Applies new fault settings, and returns whether they differ from the old ones. */
  change(state: BmcState): boolean {
    const hasChanged = !isDeepStrictEqual(state, this.state);
    this.state = state;
    this.#power.withoutBmc = state.dead;

    for (const [host, simulator] of this.#simulators) {
      simulator.kill(state.dead.includes(host) ? 'SIGSTOP' : 'SIGCONT');
    }
    return hasChanged;
  }

  #serve(socket: Socket): void {
    // A host that switches itself off is gone before the answer.
    socket.on('error', () => undefined);

    const lines = createInterface({ input: socket }).on('error', () => undefined);
    lines.once('line', (line) => {
      const [action = '', name = '', ...args] = line.trim().split(/\s+/);
      const host = shortName(name);
      const reply = action === 'chassis' ? this.#chassis(args.join(' '), host) : this.#act(action, host);
      reply.then(
        (answer) => socket.end(`${answer}\n`),
        (error: unknown) => socket.end(`error ${String(error)}\n`),
      );
    });
  }

  async #chassis(command: string, host: string): Promise<string> {
    if (command === 'get power') {
      const saysOn = this.#power.hasPower(host) && !this.state.saysOff.includes(host);
      return `power:${saysOn ? 1 : 0}`;
    }

    const action = { 'set power 0': 'off', 'set power 1': 'on', 'set reset 1': 'reboot' }[command] ?? command;
    return await Promise.race([this.#act(action, host), sleep(CHASSIS_ANSWER_MS, 'ok')]);
  }

  async #act(action: string, host: string): Promise<string> {
    if (!this.#power.config().hosts.includes(host)) return `error unknown host ${host}`;
    if (action === 'status') return this.#power.hasPower(host) ? 'on' : 'off';
    if (action !== 'off' && action !== 'on' && action !== 'reboot') return `error unknown action ${action}`;

    const isBroken = this.state.keepsKilledHostsOff === true && this.#power.killed.has(host);
    if (action === 'on' && isBroken) return 'error this host is broken';

    this.#power.note(host, 'bmc-asked', action);
    if (this.state.delaySeconds > 0) await sleep(this.state.delaySeconds * 1000);
    if (this.state.fail) {
      this.#power.note(host, 'bmc-refused', action);
      return 'error this BMC was told to fail';
    }

    if (action === 'off') await this.#awaitSoftOff(host);
    if (action !== 'on') await this.#power.switchOff(host);
    if (action !== 'off') await this.#power.boot(host);
    this.#power.note(host, 'bmc-done', action);
    return 'ok';
  }

  async #awaitSoftOff(host: string): Promise<void> {
    while (this.state.isOffSoft && this.#power.isOn(host)) await sleep(100);
  }
}

/** One management controller without sensors: ipmi_sim_cmd(5). */
const EMULATION = `mc_setbmc 0x20
mc_add 0x20 0 no-device-sdrs 0x23 9 8 0x9f 0x1291 0xf02
mc_enable 0x20
`;

function lanConfiguration(host: string): string {
  return `name "${host}"
set_working_mc 0x20
  startlan 1
    addr ${bmcAddress} ${bmcPort(host)}
    priv_limit admin
    allowed_auths_admin md5
    guid ${String(hostNumber(host)).repeat(32)}
  endlan
  chassis_control "./lab-bmc chassis ${host}"
  user 2 true "${bmcLogin.user}" "${bmcLogin.password}" admin 10 md5
`;
}
