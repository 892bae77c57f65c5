import { createHash } from 'node:crypto';
import { arch, release, totalmem, type as systemName } from 'node:os';
import type { Frontend, RedisSession, SessionCommands } from '../frontend.js';
import { RedisError, type Reply, Verbatim } from '../protocol/reply.js';
import type { Request } from '../protocol/request_parser.js';
import { readResidentBytes } from '../../../base/resident_memory.js';
import { listClients } from './clients.js';
import type { RedisCaller } from './command.js';

/** The Redis version whose commands are implemented. Clients check it. */
export const redisVersion = '7.2.0';

type Fields = Readonly<Record<string, string | number>>;

/** Formats fields as the `name:value` lines of INFO. */
export function formatInfoLines(fields: Fields): string {
  const lines = Object.entries(fields).map(([name, value]) => `${name}:${value}\r\n`);
  return lines.join('');
}

function describeServer({ runtime, sinceMs, nodes: { own } }: Frontend): Fields {
  const uptime = Math.floor((runtime.wallMs() - sinceMs) / 1000);
  return {
    redis_version: redisVersion,
    redis_mode: 'standalone',
    os: `${systemName()} ${release()} ${arch()}`,
    process_id: process.pid,
    run_id: createHash('sha1').update(`${own.storeId} ${own.address} ${sinceMs}`).digest('hex'),
    tcp_port: own.address.slice(own.address.lastIndexOf(':') + 1),
    server_time_usec: Math.floor(runtime.wallMs() * 1000),
    uptime_in_seconds: uptime,
    uptime_in_days: Math.floor(uptime / 86_400),
    skerry_store_id: own.storeId,
  };
}

function describeClients(frontend: Frontend): Fields {
  const clients = listClients(frontend);
  return {
    connected_clients: clients.length,
    blocked_clients: frontend.waiters.blocked,
    pubsub_clients: clients.filter(({ isSubscribed }) => isSubscribed).length,
  };
}

function formatBytes(bytes: number): string {
  return bytes < 2 ** 30 ? `${(bytes / 2 ** 20).toFixed(2)}M` : `${(bytes / 2 ** 30).toFixed(2)}G`;
}

function describeMemory(): Fields {
  const resident = readResidentBytes();
  const peak = Math.max(process.resourceUsage().maxRSS * 1024, resident);
  return {
    used_memory: resident,
    used_memory_human: formatBytes(resident),
    used_memory_rss: resident,
    used_memory_peak: peak,
    used_memory_peak_human: formatBytes(peak),
    used_memory_peak_perc: `${((100 * resident) / peak).toFixed(2)}%`,
    total_system_memory: totalmem(),
    maxmemory: 0,
    maxmemory_policy: 'noeviction',
  };
}

function describeStatistics({ statistics, channels, runtime, census: { latest } }: Frontend): Fields {
  return {
    total_connections_received: statistics.connections,
    total_commands_processed: statistics.commands,
    instantaneous_ops_per_sec: statistics.commandsPerSecond(runtime.nowMs()),
    total_net_input_bytes: statistics.inputBytes,
    total_net_output_bytes: statistics.outputBytes,
    evicted_keys: 0,
    pubsub_channels: channels.size('channel'),
    pubsub_patterns: channels.size('pattern'),
    pubsubshard_channels: channels.size('shard'),
    total_error_replies: statistics.errors,
    skerry_key_count_age_seconds: latest === null ? -1 : Math.floor((runtime.nowMs() - latest.beganMs) / 1000),
  };
}

function describeProcessor(): Fields {
  const { system, user } = process.cpuUsage();
  return { used_cpu_sys: (system / 1e6).toFixed(6), used_cpu_user: (user / 1e6).toFixed(6) };
}

function describeCommands({ statistics }: Frontend): Fields {
  const lines = [...statistics.byCommand].map(([name, { calls, totalMs, rejected, failed }]) => {
    const usec = Math.round(totalMs * 1000);
    const times = `usec=${usec},usec_per_call=${(usec / (calls || 1)).toFixed(2)}`;
    const line = `calls=${calls},${times},rejected_calls=${rejected},failed_calls=${failed}`;
    return [`cmdstat_${name.toLowerCase()}`, line] as const;
  });
  return Object.fromEntries(lines);
}

function describeErrors({ statistics }: Frontend): Fields {
  return Object.fromEntries([...statistics.byError].map(([kind, count]) => [`errorstat_${kind}`, `count=${count}`]));
}

function describeDatabases({ census }: Frontend): Fields {
  const counts = [...(census.latest?.databases ?? [])].sort(([a], [b]) => a - b);
  const lines = counts.map(([database, { keys, expires, ttlSumMs }]) => {
    const line = `keys=${keys},expires=${expires},avg_ttl=${Math.round(ttlSumMs / (expires || 1))}`;
    return [`db${database}`, line] as const;
  });
  return Object.fromEntries(lines);
}

/** A field of Redis that Skerry does not measure is left out. */
const sections: Readonly<Record<string, (frontend: Frontend) => Fields>> = {
  Server: describeServer,
  Clients: describeClients,
  Memory: describeMemory,
  // Every change is synced before its reply, so none is unsaved.
  Persistence: () => ({
    loading: 0,
    rdb_changes_since_last_save: 0,
    rdb_bgsave_in_progress: 0,
    aof_enabled: 1,
    aof_rewrite_in_progress: 0,
  }),
  Stats: describeStatistics,
  Replication: () => ({ role: 'master', connected_slaves: 0 }),
  CPU: describeProcessor,
  Commandstats: describeCommands,
  Errorstats: describeErrors,
  Cluster: ({ redirects }) => ({ cluster_enabled: redirects ? 1 : 0 }),
  Keyspace: describeDatabases,
};

function mayCountKeys(caller: RedisCaller): boolean {
  try {
    caller.authorize('info', { access: 'read', readsAllKeys: true }, []);
    return true;
  } catch (error) {
    if (error instanceof RedisError) return false;
    throw error;
  }
}

function parseSectionNames(args: Request): string[] {
  return args.length === 0 ? ['default'] : args.map((name) => name.toString('latin1').toLowerCase());
}

function selectSections(args: Request, caller: RedisCaller): string[] {
  const names = parseSectionNames(args);
  const isAll = names.includes('all') || names.includes('everything');
  return Object.keys(sections).filter((title) => {
    const isWanted =
      isAll || names.includes(title.toLowerCase()) || (names.includes('default') && title !== 'Commandstats');
    return isWanted && (title !== 'Keyspace' || mayCountKeys(caller));
  });
}

/** Returns the reply to INFO, with the latest key counts. */
export function serverInfo(frontend: Frontend, args: Request, caller: RedisCaller): Reply {
  const texts = selectSections(args, caller).map(
    (title) => `# ${title}\r\n${formatInfoLines(sections[title]?.(frontend) ?? {})}`,
  );
  return new Verbatim(texts.join('\r\n'));
}

async function info(session: RedisSession, args: Request): Promise<Reply> {
  const { census } = session.frontend;
  if (selectSections(args, session).includes('Keyspace')) {
    await (parseSectionNames(args).includes('keyspace') ? census.count() : census.refresh());
  }
  return serverInfo(session.frontend, args, session);
}

export const infoCommands: SessionCommands = { INFO: { arity: -1, isExclusive: true, run: info } };
