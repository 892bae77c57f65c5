import { readFileSync } from 'node:fs';
import { type Command, Option } from 'commander';
import { LineCounter, parseDocument } from 'yaml';
import type { z } from 'zod';
import type { ConfigObject, ConfigSource } from './config_schema.js';
import {
  ConfigError,
  configKeys,
  environmentValues,
  fileValues,
  parseConfigString,
  resolveConfig,
} from './config_schema.js';
import { errorMessage } from '../thrown.js';
import { hasUnexpandedTilde, tildeProblem } from './tilde_path.js';
import { decodeYaml, describeYamlError, findGarbledText } from './yaml_text.js';

/**
 * Loads a server's configuration (src/base/config/config_schema.ts says how keys are spelled) from flags, the
 * environment and a YAML file. The file is named by --config or PREFIX_CONFIG.
 */

/** Adds --config and one option per key of the schema to a command. */
export function addConfigFlags(command: Command, schema: ConfigObject): void {
  command.option('--config <file>', 'YAML file to read');
  for (const key of configKeys(schema)) {
    const value = { string: '<text>', number: '<number>', boolean: '[bool]', list: '<a,b>', map: '<k=v,k=v>' }[
      key.kind
    ];
    command.addOption(new Option(`--${key.flag} ${value}`, key.description));
  }
}

export interface LoadConfigOptions<S extends ConfigObject> {
  readonly schema: S;
  /** The prefix including its trailing underscore, such as `SKERRY_STORE_`. */
  readonly environmentPrefix: string;
  readonly environment: Readonly<Record<string, string | undefined>>;
  /** The result of command.opts() after addConfigFlags(). Keys that are not in the schema are ignored. */
  readonly flags: Readonly<Record<string, unknown>>;
}

/** Throws ConfigError with every problem found in the first source that has one. */
export function loadConfig<S extends ConfigObject>(options: LoadConfigOptions<S>): z.output<S> {
  return resolveConfig(options.schema, readConfigSources(options));
}

/** Returns the flags, the environment and the file, in their order of precedence. @throws ConfigError */
export function readConfigSources(options: LoadConfigOptions<ConfigObject>): ConfigSource[] {
  const keys = configKeys(options.schema);
  const flags = new Map<string, unknown>();
  for (const key of keys) {
    const flagValue = options.flags[new Option(`--${key.flag}`).attributeName()];
    if (flagValue !== undefined)
      flags.set(key.name, typeof flagValue === 'string' ? parseConfigString(key.kind, flagValue) : flagValue);
  }
  const configVariable = `${options.environmentPrefix}CONFIG`;
  const environment = environmentValues(keys, options.environmentPrefix, options.environment, [configVariable]);
  const fileName = options.flags['config'] ?? options.environment[configVariable];
  const sources: ConfigSource[] = [
    { values: flags, describe: (name) => `--${keys.find((key) => key.name === name)?.flag ?? name}` },
    {
      values: environment,
      describe: (name) => options.environmentPrefix + (keys.find((key) => key.name === name)?.environment ?? name),
    },
  ];
  if (typeof fileName === 'string' && fileName !== '') {
    sources.push({ values: fileValues(keys, readYaml(fileName), fileName), describe: () => fileName });
  }
  return sources;
}

/** The parser's own messages quote the file, which may contain a passphrase, so they are never passed on. */
function readYaml(fileName: string): unknown {
  const unreadable = (reason: string): ConfigError =>
    new ConfigError([`cannot read the configuration file ${fileName}: ${reason}`]);
  if (hasUnexpandedTilde(fileName)) throw unreadable(`its path ${tildeProblem}`);
  let text;
  try {
    text = decodeYaml(readFileSync(fileName));
  } catch (error) {
    throw unreadable(errorMessage(error));
  }
  const lineCounter = new LineCounter();
  const document = parseDocument(text, { lineCounter, logLevel: 'error' });
  const garbled = findGarbledText(document, lineCounter);
  if (garbled !== null) throw unreadable(garbled);
  const [problem] = document.errors;
  if (problem !== undefined) throw unreadable(`invalid YAML: ${describeYamlError(problem, lineCounter)}`);
  for (const warning of document.warnings)
    process.emitWarning(`${fileName}: ${describeYamlError(warning, lineCounter)}`, 'YAMLWarning');
  try {
    return document.toJS() as unknown;
  } catch (error) {
    if (!(error instanceof ReferenceError)) throw error;
    throw unreadable(
      'a value that starts with * is an alias that cannot be resolved; quote values that contain punctuation',
    );
  }
}
