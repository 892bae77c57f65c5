import { readdirSync, readFileSync, readlinkSync } from 'node:fs';
import { hasCode } from '../../../src/base/thrown.js';

export interface OpenSocket {
  readonly state: string;
  readonly local: string;
  readonly remote: string;
}

/** The states of /proc/net/tcp, from 1 on. */
const states =
  'ESTABLISHED SYN_SENT SYN_RECV FIN_WAIT1 FIN_WAIT2 TIME_WAIT CLOSE CLOSE_WAIT LAST_ACK LISTEN CLOSING'.split(' ');

/** The TCP sockets for which a process holds a file descriptor. It needs Linux. */
export function openSockets(pid: number): OpenSocket[] {
  const table = (name: string, owner = pid): string[][] =>
    readFileSync(`/proc/${owner}/net/${name}`, 'utf8')
      .split('\n')
      .map((line) => line.trim().split(/\s+/));
  const inodes = readdirSync(`/proc/${pid}/fd`).flatMap((fd) => socketInode(`/proc/${pid}/fd/${fd}`) ?? []);
  // Its standard streams are Unix sockets in the network namespace of this process, which created them.
  const unix = new Set([...table('unix'), ...table('unix', process.pid)].map((fields) => fields[6]));
  const tcp = new Map(table('tcp').map((fields) => [fields[9], fields]));
  return inodes
    .filter((inode) => !unix.has(inode))
    .map((inode) => {
      // The kernel no longer lists a connection that was reset or closed in both directions.
      const [, local = '0:0', remote = '0:0', state = '07'] = tcp.get(inode) ?? [];
      return { state: states[parseInt(state, 16) - 1] ?? state, local: decode(local), remote: decode(remote) };
    });
}

function decode(address: string): string {
  const [host = '', port = ''] = address.split(':');
  return `${Buffer.from(host, 'hex').reverse().join('.')}:${parseInt(port, 16)}`;
}

function socketInode(path: string): string | null {
  try {
    return /^socket:\[(\d+)\]$/.exec(readlinkSync(path))?.[1] ?? null;
  } catch (error) {
    // The descriptor was closed after the directory was read.
    if (hasCode(error, 'ENOENT')) return null;
    throw error;
  }
}
