import { existsSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { ConfigError } from '../../src/base/config/config_schema.js';
import { parseHostPort } from '../../src/net/transport/port/host_port.js';
import { cacheShareBytesMin, coresPerProcess, processesMax } from '../limits.js';
import { chooseMemoryBytes } from '../memory/available_memory.js';
import { memoryBytesRecommended } from '../memory/limits.js';
import type { StoreConfig } from '../store_config.js';
import type { MachineResources } from './machine_resources.js';
import { hasUnfinishedMove } from './single_store.js';

/**
 * Divides a machine among several stores. Store number `index` has the directory `process-INDEX` in the data
 * directory, and adds its index to every configured port. A store in the data directory itself is number 0
 * (single_store.ts).
 */
export interface PlannedProcess {
  readonly index: number;
  readonly dataDir: string;
  /** True if the store runs only because it exists: `processes` has been lowered since it was created. */
  readonly isSurplus: boolean;
  /** The settings that differ from the supervisor's, by their name in the configuration file. */
  readonly settings: Readonly<Record<string, string | number>>;
}

const portMax = 65_535;

/** Whether this configuration needs a supervisor. The stores of existing directories always run. */
export function needsSupervisor({ processes, dataDir }: StoreConfig): boolean {
  return processes !== '1' || findExistingIndexes(dataDir).length > 0 || hasUnfinishedMove(dataDir);
}

/** `explicit` has the names of the settings that are not defaults. @throws ConfigError */
export function planProcesses(
  config: StoreConfig,
  explicit: ReadonlySet<string>,
  machine: MachineResources,
): PlannedProcess[] {
  const wanted =
    config.processes === 'auto'
      ? chooseProcessCount(machine.cores, config.memoryBytes ?? machine.memoryBytes)
      : Number(config.processes);
  const existing = findExistingIndexes(config.dataDir);
  const hasSingleStore = holdsStore(config.dataDir);
  if (hasSingleStore && existing.includes(0)) {
    const problem = `${config.dataDir} holds a store, and so does its subdirectory process-0`;
    throw new ConfigError([`data_dir: ${problem}: rename process-0 to a number that is not in use, such as process-1`]);
  }
  const indexes = [...new Set([...Array(wanted).keys(), ...existing])].sort((a, b) => a - b);
  checkPorts(config, Math.max(...indexes) + 1);
  const located = indexes.map((index) => {
    const dataDir = index === 0 && hasSingleStore ? config.dataDir : join(config.dataDir, `process-${index}`);
    return { index, dataDir, disk: machine.findDisk(dataDir) };
  });
  const memory = divideMemory(config, indexes.length, machine);
  return located.map(({ index, dataDir, disk }) => {
    const onDisk = located.filter((other) => other.disk.device === disk.device).length;
    const capacity = config.capacityBytes === 0 ? disk.totalBytes / onDisk : config.capacityBytes / indexes.length;
    // The stores of one disk watch the same free space, and each needs the default reserve to reopen.
    const reserve = explicit.has('disk_reserve_bytes') ? config.diskReserveBytes : config.diskReserveBytes * onDisk;
    const addresses = listAddresses(config).map(([name, address]) => [name, shiftPort(address, index)] as const);
    const settings = {
      ...Object.fromEntries(addresses),
      ...memory,
      data_dir: dataDir,
      capacity_bytes: Math.ceil(capacity),
      disk_reserve_bytes: reserve,
      snapshot_bytes_per_second: Math.ceil(config.snapshotBytesPerSecond / indexes.length),
    };
    return { index, dataDir, isSurplus: index >= wanted, settings };
  });
}

function chooseProcessCount(cores: number, memoryBytes: number): number {
  const count = Math.floor(Math.min(cores / coresPerProcess, memoryBytes / memoryBytesRecommended));
  return Math.min(processesMax, Math.max(1, count));
}

function holdsStore(directory: string): boolean {
  return existsSync(join(directory, 'identity'));
}

function findExistingIndexes(dataDir: string): number[] {
  if (!existsSync(dataDir)) return [];
  return readdirSync(dataDir)
    .filter((name) => /^process-(0|[1-9]\d{0,2})$/.test(name) && holdsStore(join(dataDir, name)))
    .map((name) => Number(name.slice('process-'.length)));
}

/** A configured size is the total of the machine. Each store derives the other sizes from its budget. */
function divideMemory(
  { memoryBytes, engine, raft }: StoreConfig,
  count: number,
  machine: MachineResources,
): Record<string, number> {
  const caches = {
    'engine.cache_bytes': engine.cacheBytes,
    'engine.value_cache_bytes': engine.valueCacheBytes,
    'engine.write_buffer_bytes': engine.writeBufferBytes,
    'raft.cache_bytes': raft.cacheBytes,
  };
  const shares = Object.entries(caches).flatMap(([name, bytes = 0]) =>
    bytes === 0 ? [] : [[name, Math.max(Math.floor(bytes / count), Math.min(bytes, cacheShareBytesMin))] as const],
  );
  return { memory_bytes: chooseMemoryBytes(memoryBytes, machine, count), ...Object.fromEntries(shares) };
}

function listAddresses(config: StoreConfig): (readonly [name: string, address: string])[] {
  const addresses = {
    address: config.address,
    advertise_address: config.advertiseAddress,
    metrics_address: config.metricsAddress,
    redis_address: config.redisAddress,
    redis_advertise_address: config.redisAdvertiseAddress,
    deno_kv_address: config.denoKvAddress,
  };
  return Object.entries(addresses).flatMap(([name, address]) => (address === undefined ? [] : [[name, address]]));
}

/** Port 0 stays, because it selects a free port. */
function shiftPort(address: string, index: number): string {
  return address.replace(/\d+$/, (port) => String(Number(port) === 0 ? 0 : Number(port) + index));
}

/** @throws ConfigError if the ranges of `count` ports do not exist or overlap */
function checkPorts(config: StoreConfig, count: number): void {
  const ranges = listAddresses(config)
    .map(([name, address]) => ({ name, first: parseHostPort(address)?.port ?? 0 }))
    .filter(({ first }) => first !== 0);
  const describe = ({ name, first }: (typeof ranges)[number]): string =>
    `${name}: ${count} processes need the ports ${first} to ${first + count - 1}`;
  const problems = ranges
    .filter(({ first }) => first + count - 1 > portMax)
    .map((range) => `${describe(range)}, but the last port is ${portMax}: choose a lower one`);
  const listeners = ranges.filter(({ name }) => !name.includes('advertise'));
  for (const range of listeners) {
    const inside = listeners.find(({ first }) => first > range.first && first < range.first + count);
    if (inside === undefined) continue;
    problems.push(`${describe(range)}, but ${inside.name} has port ${inside.first}: move one of them`);
  }
  if (problems.length > 0) throw new ConfigError(problems);
}
