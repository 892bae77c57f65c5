/**
 * The environment of a process that downloads packages. scripts/test.js renames NODE_EXTRA_CA_CERTS, which
 * slows the start of every Node.js process, but a private registry may need those certificates.
 */
export const registryEnv: NodeJS.ProcessEnv = {
  NODE_EXTRA_CA_CERTS: process.env['REGISTRY_CA_CERTS'],
  ...process.env,
};
