import { readdirSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import type { MethodDefinition, Server, ServerDuplexStream } from '@grpc/grpc-js';
import { loadSync, type PackageDefinition } from '@grpc/proto-loader';
import type * as Reflection from '@grpc/reflection';
import { protoPath as healthProtoPath } from 'grpc-health-check';
import { must } from '../../base/assert.js';
import { packageRoot } from '../../base/package_root.js';

interface ReflectionMethod {
  readonly definition: MethodDefinition<object, object>;
  readonly handle: (call: ServerDuplexStream<object, object>) => void;
}

/**
 * Serves gRPC reflection for the named services. It is set up by its first call, because parsing the .proto
 * files would take a fifth of a server's startup, and most servers never receive such a call.
 */
export function addReflection(server: Server, services: readonly string[]): void {
  let methods: ReadonlyMap<string, ReflectionMethod> | null = null;
  for (const version of ['v1', 'v1alpha']) {
    const path = `/grpc.reflection.${version}.ServerReflection/ServerReflectionInfo`;
    const method = (): ReflectionMethod => must((methods ??= loadMethods(services)).get(path), `${path} exists`);
    server.register(
      path,
      (call: ServerDuplexStream<object, object>) => method().handle(call),
      (response: object) => method().definition.responseSerialize(response),
      (bytes) => method().definition.requestDeserialize(bytes),
      'bidi',
    );
  }
}

/** Returns the methods that the library would add to a server, by their paths. */
function loadMethods(services: readonly string[]): Map<string, ReflectionMethod> {
  const { ReflectionService } = createRequire(import.meta.url)('@grpc/reflection') as typeof Reflection;
  const methods = new Map<string, ReflectionMethod>();
  new ReflectionService(loadDescriptors(), { services: [...services] }).addToServer({
    addService: (service, implementation) => {
      for (const [name, definition] of Object.entries(service)) {
        methods.set(definition.path, { definition, handle: implementation[name] as ReflectionMethod['handle'] });
      }
    },
  });
  return methods;
}

/** The generated code has no descriptors, so they are loaded from the .proto files. */
function loadDescriptors(): PackageDefinition {
  const protoFolder = join(packageRoot, 'proto');
  const files = readdirSync(join(protoFolder, 'skerry', 'v1')).filter((name) => name.endsWith('.proto'));
  const types = loadSync([...files.map((name) => `skerry/v1/${name}`), healthProtoPath], {
    includeDirs: [protoFolder],
  });
  // Every message type carries the descriptors of all files, and reflection decodes them again for each type
  // that it receives, so one type is sufficient.
  const message = Object.entries(types).find(([, type]) => 'fileDescriptorProtos' in type);
  return Object.fromEntries(message === undefined ? [] : [message]);
}
