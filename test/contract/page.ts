import { entryPointNames } from './entry_points.js';
import { guarantees } from './guarantees.js';

/** Returns the table of docs/guarantees.md, and its notes. Cells with the same reason share a note. */
export function renderGuarantees(): string {
  const reasons: string[] = [];
  const toNote = (reason: string): number =>
    reasons.includes(reason) ? reasons.indexOf(reason) + 1 : reasons.push(reason);
  const rows = guarantees.map(({ text, exceptions, needsTls = {} }) => {
    const cells = entryPointNames.map((name) => {
      const [exception, condition] = [exceptions[name], needsTls[name]];
      if (exception !== undefined) return `no (${toNote(exception)})`;
      return condition === undefined ? 'yes' : `with TLS (${toNote(condition)})`;
    });
    return [text, ...cells];
  });
  const header = ['Guarantee', ...entryPointNames];
  const table = [header, header.map(() => '-'), ...rows].map((cells) => `| ${cells.join(' | ')} |`);
  return [...table, '', ...reasons.map((reason, at) => `${at + 1}. ${reason}`)].join('\n');
}
