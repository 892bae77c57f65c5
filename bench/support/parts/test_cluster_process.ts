/** Starts a test cluster in this new process and returns its startup time and memory use. */
export async function startedCluster(): Promise<Record<string, number>> {
  const beginMs = performance.now();
  const { startCluster } = await import('../../../src/testing/index.js');
  const loadedMs = performance.now();
  await using cluster = await startCluster();
  const startedMs = performance.now();
  const kv = await cluster.connect();
  await kv.set('x', 1);
  return {
    'start ms': startedMs - loadedMs,
    'loading the code ms': loadedMs - beginMs,
    'first client and write ms': performance.now() - startedMs,
    'resident MiB of the process': process.memoryUsage.rss() / 2 ** 20,
  };
}

console.log(JSON.stringify(await startedCluster()));
