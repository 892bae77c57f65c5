import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { BinaryReader } from '@bufbuild/protobuf/wire';
import type { MethodDefinition, Server, ServerDuplexStream } from '@grpc/grpc-js';
import { loadSync, type PackageDefinition } from '@grpc/proto-loader';
import type * as Reflection from '@grpc/reflection';
import { protoPath as healthProtoPath } from 'grpc-health-check';
import { must } from '../../../base/assert.js';
import { packageRoot } from '../../../base/package_root.js';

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
      for (const [name, definition] of Object.entries<ReflectionMethod['definition']>(service)) {
        methods.set(definition.path, { definition, handle: implementation[name] as ReflectionMethod['handle'] });
      }
    },
  });
  return methods;
}

/**
 * `npm run gen` builds Skerry's descriptors with buf. Those that proto-loader derives from the .proto files
 * are invalid for maps and optional fields, and tools such as grpcurl reject them.
 */
function loadDescriptors(): PackageDefinition {
  const set = new BinaryReader(readFileSync(join(packageRoot, 'proto', 'descriptors.binpb')));
  const fileDescriptorProtos: Buffer[] = [];
  // The only field of a FileDescriptorSet is the list of files.
  while (set.pos < set.len) {
    set.tag();
    fileDescriptorProtos.push(Buffer.from(set.bytes()));
  }
  const health = loadSync(healthProtoPath);
  const message = must(
    Object.values(health).find((type) => 'fileDescriptorProtos' in type),
    'a health message',
  );
  return { ...health, skerry: { ...message, fileDescriptorProtos } as typeof message };
}
