// Logs the records that guests acknowledge on their network and print on their consoles.

import { randomUUID } from 'node:crypto';
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { appendFileSync, openSync } from 'node:fs';
import { createServer, type Socket } from 'node:net';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { parseRecord, type Report, reportsFile } from '../guests/records.ts';
import { bmcAddress, guestNetwork, hostAddress, hostNames, MAX_HOSTS } from '../network.ts';
import type { LabPaths } from '../paths.ts';

export class GuestReports {
  readonly #paths: LabPaths;
  readonly #file: number;
  readonly #network = createSocket('udp4');

  constructor(paths: LabPaths) {
    this.#paths = paths;
    this.#file = openSync(reportsFile(paths), 'a');
  }

  async start(): Promise<void> {
    this.#network.on('message', (message) => {
      const record = parseRecord(message.toString('latin1'));
      if (record !== undefined) this.#note({ kind: 'acknowledged', atSeconds: Date.now() / 1000, record });
    });
    await once(this.#network.bind(guestNetwork.acknowledgementPort), 'listening');
    this.#network.setBroadcast(true);

    const consoles = createServer((socket) => this.#readConsole(socket));
    await once(consoles.listen(guestNetwork.consolePort, bmcAddress), 'listening');
  }

  /** Broadcasts a shutdown request to a guest. The request is lost if the guest's host is cut off. */
  askToShutDown(guest: string): void {
    this.#network.send(`off ${guest}`, guestNetwork.orderPort, guestNetwork.broadcastAddress);
  }

  /** Logs the console of one QEMU process. Each process connects once (see guests/image/lab-qemu). */
  #readConsole(socket: Socket): void {
    const host = hostNames(MAX_HOSTS).find((name) => hostAddress(name) === socket.remoteAddress) ?? 'unknown';
    const copy = { id: randomUUID().slice(0, 8), host };

    socket.on('error', () => undefined);
    const lines = createInterface({ input: socket }).on('error', () => undefined);
    lines.on('line', (line) => {
      const atSeconds = Date.now() / 1000;
      const record = parseRecord(line);
      if (record === undefined) {
        appendFileSync(join(this.#paths.run, 'guest-consoles'), `${atSeconds} ${host} ${copy.id} ${line}\n`);
        return;
      }
      this.#note({ kind: 'written', atSeconds, record, copy });
    });
  }

  #note(report: Report): void {
    appendFileSync(this.#file, `${JSON.stringify(report)}\n`);
  }
}
