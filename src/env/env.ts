// The interface `Env`: everything outside the program, such as time, processes, files, sockets and the log.

import type { Attempt, Failure, Result } from './attempt.ts';

/**
 * The agents use the implementation in `real.ts`, tests and the simulator use their own. No file outside `src/env` may
 * use `Date.now()`, `process`, `node:fs` or `node:net` directly.
 */
export interface Env {
  /** The environment variables of this call, such as `OCF_RESKEY_mode`. */
  readonly vars: Readonly<Record<string, string | undefined>>;
  readonly clock: Clock;
  readonly files: Files;
  readonly net: Net;
  readonly log: Log;
  /** Sends the log lines that are still buffered. Call it before a step that may end this process. Never fails. */
  sendLog(): Promise<void>;
  readonly host: Host;
  /** A text that each Ganeti job of this program gets in its reason trail, whichever module submits it. */
  readonly jobMark?: string;
  /** The socket of luxid, if it is not the usual one. */
  readonly luxiSocket?: string;
  /** Runs a command until it ends or times out. Every failure is returned as an `Outcome`, nothing is thrown. */
  run(command: Command): Promise<Outcome>;
}

export interface Clock {
  /** Wall clock, milliseconds since the epoch. */
  now(): number;
  /** Milliseconds from an arbitrary start, for durations. Does not jump when the wall clock is set. */
  monotonic(): number;
  sleep(ms: number): Promise<void>;
}

export interface Command {
  /** A bare name such as `crm_mon`. It is looked up in trusted directories only, and no shell runs it. */
  readonly program: string;
  /** Look up the program in this directory instead. The caller has checked that only root can change the program. */
  readonly directory?: string | undefined;
  readonly args: readonly string[];
  /** After this time the command and its child processes are killed. */
  readonly timeoutMs: number;
  /** A command that prints more than this is killed. Default: 16 MiB. */
  readonly maxOutputBytes?: number;
  /** Added to the minimal environment of the command. */
  readonly env?: Readonly<Record<string, string>>;
  /** Text for standard input. Without it standard input is closed, so no command can wait for an answer. */
  readonly input?: string | undefined;
  /** Gets the output and the errors at once, for a command that a person waits for. */
  readonly onOutput?: ((text: string) => void) | undefined;
}

/** What a command has printed, and how long it ran. */
export interface CommandOutput {
  readonly stdout: string;
  readonly stderr: string;
  readonly durationMs: number;
}

/** How a command ended. */
export type Outcome =
  | (CommandOutput & { readonly kind: 'exited'; readonly code: number })
  | (CommandOutput & { readonly kind: 'killed'; readonly signal: string })
  /** `killed`: ids of the processes that were killed. A process that waits for a broken disk still runs. */
  | (CommandOutput & { readonly kind: 'timed-out'; readonly killed?: readonly number[] })
  | { readonly kind: 'not-found'; readonly program: string }
  | { readonly kind: 'not-started'; readonly program: string; readonly message: string };

/** `missing` only if the file certainly does not exist (ENOENT, ENOTDIR). All other errors are `unreadable`. */
export type ReadResult =
  | { readonly kind: 'text'; readonly text: string; readonly mtimeMs: number }
  | { readonly kind: 'missing'; readonly text?: undefined }
  | { readonly kind: 'unreadable'; readonly message: string; readonly text?: undefined };

export type StatResult =
  | {
      readonly kind: 'file' | 'directory' | 'other';
      readonly size: number;
      readonly mtimeMs: number;
      readonly uid: number;
      readonly gid: number;
      /** Permission bits, e.g. 0o644. */
      readonly mode: number;
    }
  | { readonly kind: 'missing' }
  | { readonly kind: 'unreadable'; readonly message: string };

/**
 * Small local files, always read and written as a whole. Synchronous, because each call is short. The message of a
 * failure is the text of the system, such as `ENOSPC: no space left on device, …`. Only root can read a new file,
 * unless the caller gives another mode.
 */
export interface Files {
  /** Never blocks. Returns `unreadable` for a FIFO or device, and for a file above `maxBytes` (default: 16 MiB). */
  read(path: string, maxBytes?: number): ReadResult;
  /** Raw bytes as base64, for binary files such as keys and corosync's ring id. */
  readBase64(path: string): ReadResult;
  stat(path: string): StatResult;
  /** Like `stat`, but does not follow a symbolic link. */
  lstat(path: string): StatResult;
  /** The target of a symbolic link. Undefined for anything else. */
  readLink(path: string): string | undefined;
  /** File names, sorted. Empty if the directory does not exist or cannot be read. */
  list(path: string): readonly string[];
  /** Fails if the file system of this folder is full, has no free inode, or is read-only. Changes nothing. */
  checkWritable(folder: string): Attempt;
  /** Replaces the file in one step: readers see the old text or the new text. Creates missing directories. */
  write(path: string, text: string, mode?: number): Attempt;
  /** Creates a new file. Returns `exists` if there is one already. */
  create(path: string, text: string): Attempt | { readonly kind: 'exists' };
  /** One `write(2)` with O_APPEND, then fsync. Creates missing directories. Follows no link, and never blocks. */
  append(path: string, text: string): Attempt;
  /** Also succeeds if the file does not exist. */
  remove(path: string): Attempt;
  rename(from: string, to: string): Attempt;
}

/** `code` is the error code of the system, such as ECONNREFUSED or ENOENT, and ETIMEDOUT after a timeout. */
export interface NetFailure extends Failure {
  readonly code: string;
  /** Only for `httpsPost`: the server had already proved its certificate when the request failed. */
  readonly isAuthentic?: boolean;
}

export type NetResult<T> = Result<T, NetFailure>;

export interface Net {
  connectUnix(path: string, timeoutMs: number): Promise<NetResult<Stream>>;
  /** Returns `ok` if a program accepts TCP connections at this address and port. */
  probeTcp(host: string, port: number, timeoutMs: number): Promise<NetResult<true>>;
  /** GET over HTTP or HTTPS, depending on the URL. The certificate of the server is not checked. */
  httpGet(url: string, timeoutMs: number): Promise<NetResult<HttpResponse>>;
  /** POST over TLS with a client certificate. */
  httpsPost(post: HttpsPost): Promise<NetResult<HttpResponse>>;
  /** Sends a datagram to each address. Waits for answers until `onDatagram` returns true or the time is over. */
  askUdp(question: UdpQuestion): Promise<void>;
}

export interface HttpsPost {
  readonly host: string;
  readonly port: number;
  /** With the leading slash. */
  readonly path: string;
  readonly body: string;
  /** PEM: certificate and private key of this node. */
  readonly identity: string;
  /** PEM: the certificate that must have signed the server's certificate. The host name in it is not checked. */
  readonly authority: string;
  readonly timeoutMs: number;
}

export interface HttpResponse {
  readonly status: number;
  readonly body: string;
}

export interface Stream {
  write(text: string): void;
  /** Returns the next chunk. Fails with ETIMEDOUT after `timeoutMs`, or with EPIPE if the peer closed the stream. */
  read(timeoutMs: number): Promise<NetResult<string>>;
  close(): void;
}

export interface UdpQuestion {
  readonly to: readonly { readonly address: string; readonly port: number; readonly payload: string }[];
  readonly timeoutMs: number;
  /**
   * Datagrams can get lost. At these times, in milliseconds after the first datagram, the question is repeated. Only
   * addresses without an answer get it again: `isUnanswered` is called with their index in `to`.
   */
  readonly again?: { readonly atMs: readonly number[]; readonly isUnanswered: (index: number) => boolean };
  /** Called for each datagram that arrives, from any sender. Return true to end the wait early. */
  readonly onDatagram: (payload: string) => boolean;
}

export type LogLevel = 'error' | 'warning' | 'info' | 'debug';

export type Log = (level: LogLevel, message: string) => void;

export interface Host {
  /** Effective user id. */
  readonly uid: number;
  readonly pid: number;
  /** `uname -n`. */
  readonly nodename: string;
  /** IP addresses on the network interfaces of this host now. */
  addresses(): readonly string[];
  uuid(): string;
  /** HMAC-SHA1 of `text` in hexadecimal. ConfD signs its messages with it. */
  hmacSha1(keyBase64: string, text: string): string;
  /**
   * Start time of a process as the kernel counts it, or undefined if the process does not run. The kernel reuses
   * process ids: only id and start time together identify a process.
   */
  processStart(pid: number): string | undefined;
  /** Sends a signal to one process. Returns false if that fails, for example because the process has ended. */
  signal(pid: number, signal: 'SIGTERM' | 'SIGKILL' | 'SIGSTOP' | 'SIGCONT'): boolean;
}

/** The terminal of a command. */
export interface CommandIo {
  /** Writes to standard output at once. `colour` is used only on a terminal, and not with `NO_COLOR`. */
  print(text: string, colour?: (text: string) => string): void;
  /** Writes to standard error: what happened, what was not done, and what to do. */
  warn(text: string): void;
  /** Asks the user. Without a terminal the answer is `unattended`, by default no. */
  confirm(question: string, unattended?: boolean): Promise<boolean>;
  /** Replaces the text that was shown before. Without a terminal, the new text follows the old one. */
  redraw(text: string, colour?: (text: string) => string): void;
  /** After this call the first Ctrl-C only resolves the promise. The second Ctrl-C ends the program. */
  interrupted(): Promise<void>;
}
