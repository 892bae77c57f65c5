import { plural } from '../../../base/plural.js';
import { formatString } from '../../../model/text_form/literals.js';
import { importKeyBytesTrackedMax, importReportItemsMax } from '../limits.js';
import { codecName } from '../value_codecs.js';

const phrases = {
  title: (count: number) => `skipped ${plural(count, 'line')} above the header`,
  header: (count: number) => `skipped ${plural(count, 'repetition')} of the header`,
  expired: (count: number) => `skipped ${plural(count, 'expired record')}`,
  index: (count: number) => `skipped ${plural(count, 'index row')}, because a collection builds its indexes itself`,
  null: (count: number) => `skipped ${plural(count, 'record')} whose value is null`,
  duplicate: (count: number) => `${plural(count, 'record')} replaced an earlier record with the same key`,
};

export type ImportNote = keyof typeof phrases;

/** The memory that a tracked key takes besides its bytes. */
const keyOverheadBytes = 48;

/** Collects everything in an import that did not become an entry, so that nothing is dropped silently. */
export class ImportReport {
  readonly #notes = new Map<ImportNote, { count: number; readonly lines: number[] }>();
  readonly #ignoredFields = new Set<string>();
  readonly #valuesByTag = new Map<number, number>();
  readonly #keys = new Set<string>();
  #keyBytes = 0;

  note(kind: ImportNote, line: number): void {
    const note = this.#notes.get(kind) ?? { count: 0, lines: [] };
    this.#notes.set(kind, note);
    if (note.count++ < importReportItemsMax) note.lines.push(line);
  }

  ignoreField(name: string): void {
    // Keep one more item than is shown, to detect that the list is incomplete.
    if (this.#ignoredFields.size <= importReportItemsMax) this.#ignoredFields.add(name);
  }

  addEntry(key: Buffer, tag: number, line: number): void {
    this.#valuesByTag.set(tag, (this.#valuesByTag.get(tag) ?? 0) + 1);
    const name = key.toString('latin1');
    if (this.#keys.has(name)) this.note('duplicate', line);
    else if (this.#keyBytes < importKeyBytesTrackedMax) {
      this.#keys.add(name);
      this.#keyBytes += key.length + keyOverheadBytes;
    }
  }

  toLines(): string[] {
    const list = (items: readonly (string | number)[], count: number): string =>
      [...items.slice(0, importReportItemsMax), ...(count > importReportItemsMax ? ['...'] : [])].join(', ');
    const lines = [...this.#notes].map(
      ([kind, { count, lines }]) => `${phrases[kind](count)} (${count === 1 ? 'line' : 'lines'} ${list(lines, count)})`,
    );
    const fields = [...this.#ignoredFields].map(formatString);
    if (fields.length > 0) lines.push(`ignored fields: ${list(fields, fields.length)}`);
    if (this.#keyBytes >= importKeyBytesTrackedMax) {
      lines.push(`only the first ${this.#keys.size} keys were checked for duplicates`);
    }
    const codecs = [...this.#valuesByTag].map(([tag, count]) => `${count} with the codec ${codecName(tag)}`);
    return codecs.length === 0 ? lines : [`values: ${codecs.join(', ')}`, ...lines];
  }
}
