/** The time zone abbreviations that the command line accepts. Node.js has no data to resolve them. */

interface Meaning {
  /** A zone that uses the abbreviation. */
  readonly zone: string;
  /** The offset in minutes during which it does, or null if it does all year. */
  readonly offset: number | null;
  /** True if other zones with the same offset do not use the abbreviation. */
  readonly isExclusive?: boolean;
}

const inZone = (zone: string, offset: number | null = null): Meaning => ({ zone, offset });
const onlyInZone = (zone: string, offset: number): Meaning => ({ zone, offset, isExclusive: true });

/** The usual meaning comes first. */
export const zoneAbbreviations: Readonly<Record<string, readonly Meaning[]>> = {
  UTC: [inZone('UTC', 0)],
  GMT: [inZone('UTC', 0)],
  ET: [inZone('America/New_York')],
  CT: [inZone('America/Chicago')],
  MT: [inZone('America/Denver')],
  PT: [inZone('America/Los_Angeles')],
  EST: [inZone('America/New_York', -300)],
  EDT: [inZone('America/New_York', -240)],
  CST: [inZone('America/Chicago', -360), inZone('Asia/Shanghai', 480), onlyInZone('America/Havana', -300)],
  CDT: [inZone('America/Chicago', -300), inZone('America/Havana', -240)],
  MST: [inZone('America/Denver', -420), inZone('America/Phoenix', -420)],
  MDT: [inZone('America/Denver', -360)],
  PST: [inZone('America/Los_Angeles', -480), inZone('Asia/Manila', 480)],
  PDT: [inZone('America/Los_Angeles', -420)],
  AKST: [inZone('America/Anchorage', -540)],
  AKDT: [inZone('America/Anchorage', -480)],
  HST: [inZone('Pacific/Honolulu', -600)],
  AST: [inZone('America/Puerto_Rico', -240), inZone('Asia/Riyadh', 180)],
  ADT: [inZone('America/Halifax', -180)],
  NST: [inZone('America/St_Johns', -210)],
  NDT: [inZone('America/St_Johns', -150)],
  BRT: [inZone('America/Sao_Paulo', -180)],
  WET: [inZone('Europe/Lisbon', 0)],
  WEST: [inZone('Europe/Lisbon', 60)],
  BST: [inZone('Europe/London', 60), inZone('Asia/Dhaka', 360)],
  CET: [inZone('Europe/Berlin', 60), inZone('Africa/Algiers', 60), inZone('Africa/Tunis', 60)],
  CEST: [inZone('Europe/Berlin', 120)],
  EET: [inZone('Europe/Athens', 120)],
  EEST: [inZone('Europe/Athens', 180)],
  MSK: [inZone('Europe/Moscow', 180)],
  WAT: [inZone('Africa/Lagos', 60)],
  CAT: [inZone('Africa/Maputo', 120)],
  SAST: [inZone('Africa/Johannesburg', 120)],
  EAT: [inZone('Africa/Nairobi', 180)],
  IST: [inZone('Asia/Kolkata', 330), onlyInZone('Asia/Jerusalem', 120), onlyInZone('Europe/Dublin', 60)],
  IDT: [inZone('Asia/Jerusalem', 180)],
  PKT: [inZone('Asia/Karachi', 300)],
  WIB: [inZone('Asia/Jakarta', 420)],
  HKT: [inZone('Asia/Hong_Kong', 480)],
  SGT: [inZone('Asia/Singapore', 480)],
  JST: [inZone('Asia/Tokyo', 540)],
  KST: [inZone('Asia/Seoul', 540)],
  AWST: [inZone('Australia/Perth', 480)],
  ACST: [inZone('Australia/Darwin', 570)],
  ACDT: [inZone('Australia/Adelaide', 630)],
  AEST: [inZone('Australia/Brisbane', 600)],
  AEDT: [inZone('Australia/Sydney', 660)],
  NZST: [inZone('Pacific/Auckland', 720)],
  NZDT: [inZone('Pacific/Auckland', 780)],
};

/** These have no usual meaning, so they are accepted only in a zone that uses them. */
export const ambiguousAbbreviations: ReadonlySet<string> = new Set(['CST', 'IST', 'AST']);
