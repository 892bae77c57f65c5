import { z } from 'zod';

/** The identity file of a store names its format. That of a placement member has no directory id. */
const identities = {
  store: z.object({ formatVersion: z.literal(1) }),
  placement: z.object({ format: z.literal(1).optional(), memberId: z.int(), directoryId: z.never().optional() }),
};

/** Whether a parsed identity file belongs to a directory of format 1. */
export function isFormat1Identity(kind: 'store' | 'placement', identity: unknown): boolean {
  return identities[kind].safeParse(identity).success;
}
