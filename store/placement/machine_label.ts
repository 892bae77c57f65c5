import { readFileSync } from 'node:fs';
import { hostname } from 'node:os';
import { hostLabelKey, machineLabelKey } from '../../src/model/store_labels.js';

/** This many hexadecimal digits of the boot id are unique enough among thousands of machines. */
const bootIdDigits = 12;

/** Adds the identity of this machine to labels that do not say where the store runs. */
export function withMachineLabel(labels: Readonly<Record<string, string>>): Readonly<Record<string, string>> {
  return hostLabelKey in labels || machineLabelKey in labels
    ? labels
    : { ...labels, [machineLabelKey]: identifyMachine() };
}

/**
 * The boot id of Linux is shared by all containers on a machine and differs between cloned virtual machines.
 * Neither the host name nor /etc/machine-id has both properties. It changes with a reboot, after which every
 * store of the machine registers the new one.
 */
function identifyMachine(): string {
  try {
    return readFileSync('/proc/sys/kernel/random/boot_id', 'latin1').replaceAll('-', '').slice(0, bootIdDigits);
  } catch {
    // Other systems have no boot id.
    return hostname();
  }
}
