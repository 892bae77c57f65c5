/**
 * Keeps the scroll position and the focus of each history entry. The browser cannot do that itself, because the
 * content of an entry arrives only after the navigation.
 */

interface Position {
  readonly top: number;
  /** The link target of the focused element, or null if it is not a link. */
  readonly href: string | null;
  /** Its index among the elements with that target, or -1 if the focus was outside the content. */
  readonly index: number;
}

/** Browsers keep about 50 entries for each tab. */
const positionsMax = 100;

export class Positions {
  readonly #byEntry = new Map<number, Position>();
  #entry = identifyEntry();

  constructor() {
    history.scrollRestoration = 'manual';
  }

  /** Call it after a navigation, while the old content is still shown. Returns whether the entry is known. */
  switchEntry(): boolean {
    const focused = document.activeElement;
    const href = focused?.getAttribute('href') ?? null;
    this.#byEntry.delete(this.#entry);
    this.#byEntry.set(this.#entry, { top: scrollY, href, index: listFocusable(href).findIndex((e) => e === focused) });
    const [oldest = 0] = this.#byEntry.keys();
    if (this.#byEntry.size > positionsMax) this.#byEntry.delete(oldest);
    this.#entry = identifyEntry();
    return this.#byEntry.has(this.#entry);
  }

  /** Call it once the content of the current entry is shown. */
  restore(): void {
    const position = this.#byEntry.get(this.#entry);
    if (position !== undefined) {
      listFocusable(position.href)[position.index]?.focus({ preventScroll: true });
      scrollTo(0, position.top);
    }
    // The link that led here may have been removed.
    if (document.activeElement === document.body) document.querySelector('main')?.focus({ preventScroll: true });
  }
}

/** Returns the id of the current history entry, and gives a new entry one. */
function identifyEntry(): number {
  if (typeof history.state !== 'number') history.replaceState(Math.random(), '');
  return history.state as number;
}

function listFocusable(href: string | null): HTMLElement[] {
  const all = document.querySelectorAll<HTMLElement>('main :is(a, button, input, select, [tabindex])');
  return [...all].filter((element) => element.getAttribute('href') === href);
}
