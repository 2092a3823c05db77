// Looks for signs of life of a node that a person calls dead: from each living node, in its mirrors, and in its guests.

import * as v from 'valibot';
import { findSignOfLife } from '../cluster/peers.ts';
import { isConnected } from '../drbd/rules/device.ts';
import { mapLimited } from '../env/concurrency.ts';
import type { Env } from '../env/env.ts';
import { type GuestConfig, type GuestNode, readGuestConfig } from '../ganeti/guest-config.ts';
import { askGuestsHook } from '../ganeti/guests-hook.ts';
import { SSH_PORT, type Ssconf } from '../ganeti/ssconf.ts';
import { askMirrors, nodedOf } from '../instances/ask-nodes.ts';
import { PROBE_MS } from '../instances/node-hook.ts';

/** Each text is a clause. */
export interface Sign {
  /** `mirror`: DRBD needs up to 21 s to notice a death. `unasked`: somebody could not be asked, which proves nothing. */
  readonly kind: 'host' | 'guest' | 'mirror' | 'unasked';
  readonly text: string;
}

export interface WitnessNodes {
  readonly ssconf: Ssconf;
  /** Ganeti's names of this node, and of the other members. */
  readonly me: string;
  readonly others: readonly string[];
  /** The instances whose names or addresses lead to other machines, as a person says. Their mirrors still count. */
  readonly ignored: readonly string[];
}

const AT_ONCE = 32;

/** Changes nothing. Silence does not prove that the node is off: the administrator must confirm that. */
export async function listSignsOfLife(
  env: Env,
  node: string,
  witnesses: WitnessNodes,
): Promise<readonly Sign[]> {
  const { ssconf, me, others } = witnesses;
  const config = readGuestConfig(env);
  const [own, ofOthers, ofInstances] = await Promise.all([
    findSignOfLife(env, node, ssconf, PROBE_MS),
    mapLimited(others, AT_ONCE, (other) => askWitness(env, other, node, ssconf)),
    config.kind === 'known'
      ? askInstances(env, config, node, witnesses)
      : [{ kind: 'unasked', text: `its mirrors and instances were not checked: ${config.message}` } as const],
  ]);
  const ownSigns = own === undefined ? [] : [{ kind: 'host', text: `seen from ${me}, ${own}` } as const];
  return [...ownSigns, ...ofOthers.flat(), ...ofInstances];
}

/** Only one node may have lost its way to the other. noded answers only a master candidate. */
async function askWitness(env: Env, witness: string, node: string, { primaryIps }: Ssconf): Promise<Sign[]> {
  const noded = { env, address: primaryIps.get(witness) ?? '' };
  const ran = await askGuestsHook(noded, { kind: 'probe-node', node });
  if (ran.kind === 'failed') {
    return [{ kind: 'unasked', text: `${witness} did not say whether it reaches ${node}: ${ran.message}` }];
  }
  const { signOfLife } = ran.value;
  return signOfLife === null ? [] : [{ kind: 'host', text: `seen from ${witness}, ${signOfLife}` }];
}

async function askInstances(
  env: Env,
  config: GuestConfig,
  node: string,
  { me, others, ignored }: WitnessNodes,
): Promise<Sign[]> {
  const peers = listPeers(config, node, [me, ...others]);
  const guests = (config.nodes.get(node)?.primaries ?? []).filter((name) => !ignored.includes(name));
  const askPeer = async (peer: GuestNode): Promise<Sign[]> => {
    const ends = await askMirrors(nodedOf({ env, config }, peer), peer.drbdDisks);
    if (ends.size === 0) {
      return [
        { kind: 'unasked', text: `${peer.name} did not say whether its mirrors are connected to ${node}` },
      ];
    }
    const connected = peer.drbdDisks.filter(({ volume }) => {
      const device = ends.get(volume)?.device;
      return device !== undefined && isConnected(device);
    });
    return [...new Set(connected.map(({ instance }) => instance))].map((instance) => ({
      kind: 'mirror',
      text: `the mirror of ${instance} on ${peer.name} is connected to it`,
    }));
  };
  const found = await Promise.all([
    mapLimited(peers, AT_ONCE, askPeer),
    mapLimited(guests, AT_ONCE, (name) => probeGuest(env, config, name)),
  ]);
  return found.flat(2);
}

/** The living nodes that share a mirror with `node`, each with only these disks. */
export function listPeers(
  config: GuestConfig,
  node: string,
  living: readonly string[],
): readonly GuestNode[] {
  return living
    .flatMap((name) => config.nodes.get(name) ?? [])
    .map((peer) => ({ ...peer, drbdDisks: peer.drbdDisks.filter((disk) => disk.peer === node) }))
    .filter(({ drbdDisks }) => drbdDisks.length > 0);
}

const NICS = v.array(v.object({ ip: v.nullish(v.string()) }));

/**
 * The guests of a node may have a network of their own. As for `gnt-instance add`, the address of an instance is what
 * its name resolves to, and a refused connection counts.
 */
async function probeGuest(env: Env, config: GuestConfig, name: string): Promise<Sign[]> {
  const nics = v.safeParse(NICS, config.instance(name)?.object.nics);
  const addresses = [name, ...(nics.success ? nics.output.flatMap(({ ip }) => ip ?? []) : [])];
  const answers = await Promise.all(
    addresses.map((address) => env.net.probeTcp(address, SSH_PORT, PROBE_MS)),
  );
  const isUp = answers.some((answer) => answer.kind === 'ok' || answer.code === 'ECONNREFUSED');
  return isUp ? [{ kind: 'guest', text: `its instance ${name} answers on the network` }] : [];
}
