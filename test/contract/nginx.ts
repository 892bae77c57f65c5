import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, realpathSync, writeFileSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import { packageRoot } from '../../src/base/package_root.js';
import { eventually } from '../cluster/support.js';
import { blocks } from '../support/pages.js';
import type { DriverTarget } from './drivers/target.js';

const moduleOf = (program: string): string => join(program, '../../lib/nginx/modules/ngx_stream_module.so');
const program = [join(packageRoot, '.build/tools/bin'), ...(process.env['PATH'] ?? '').split(delimiter)]
  .map((directory) => join(directory, 'nginx'))
  .filter((path) => existsSync(path))
  .map((path) => realpathSync(path))
  .find((path) => existsSync(moduleOf(path)));

/** The `skip` option of a test that needs nginx. */
export const skipWithoutNginx: string | false =
  program === undefined && 'there is no nginx with its stream module: run .ci/install_tools .build/tools';

/**
 * In the mode `http2`, the proxy terminates TLS and answers the pings of both sides itself. In the mode
 * `goaway`, it also retires each connection after a few calls.
 */
export interface ProxiedPort {
  readonly mode: 'tcp' | 'http2' | 'goaway';
  readonly listen: number;
  readonly target: number;
}

/** Runs nginx as one process with the settings of the manual. Returns a function that stops it. */
export async function startNginx(
  directory: string,
  ports: readonly ProxiedPort[],
  tls:
    | {
        readonly server: { readonly cert: string; readonly key: string };
        readonly client: NonNullable<DriverTarget['tls']>;
      }
    | undefined,
): Promise<() => Promise<void>> {
  const toServer = ({ mode, listen, target }: ProxiedPort): string =>
    mode === 'tcp'
      ? `server { listen 127.0.0.1:${listen}; proxy_pass 127.0.0.1:${target}; }`
      : `server { listen 127.0.0.1:${listen} http2 ${tls ? 'ssl' : ''};
           ${mode === 'goaway' ? 'keepalive_requests 8;' : ''}
           location / { grpc_pass ${tls ? 'grpcs' : 'grpc'}://127.0.0.1:${target}; } }`;
  const servers = (mode: ProxiedPort['mode']): string =>
    ports
      .filter((port) => port.mode === mode)
      .map(toServer)
      .join('\n');
  const certificates =
    tls &&
    `ssl_certificate ${tls.server.cert}; ssl_certificate_key ${tls.server.key};
    ssl_protocols TLSv1.3; grpc_ssl_protocols TLSv1.3;
    grpc_ssl_certificate ${tls.client.cert}; grpc_ssl_certificate_key ${tls.client.key};`;
  const [configuration, pidFile] = [join(directory, 'nginx.conf'), join(directory, 'nginx.pid')];
  const temporaryPaths = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map(
    (name) => `${name}_temp_path ${directory}/nginx;`,
  );
  writeFileSync(
    configuration,
    `load_module ${moduleOf(program ?? '')}; daemon off; master_process off; pid ${pidFile};
     error_log ${directory}/nginx.log; events {}
     stream { ${servers('tcp')} }
     http { access_log off; ${blocks('docs/grpc.md', 'nginx').join('')}
       ${temporaryPaths.join(' ')} ${certificates ?? ''} ${servers('http2')} ${servers('goaway')} }`,
  );
  const child = spawn(program ?? 'nginx', ['-p', directory, '-c', configuration], {
    stdio: ['ignore', 'ignore', 'inherit'],
  });
  const exited = once(child, 'exit');
  const kill = (): void => void child.kill('SIGKILL');
  process.once('exit', kill);
  // nginx writes the file after it has bound its ports.
  await eventually('nginx listens', () => {
    if (child.exitCode !== null) throw new Error(`nginx exited with ${child.exitCode}`);
    return existsSync(pidFile) || null;
  });
  return async () => {
    kill();
    await exited;
  };
}
