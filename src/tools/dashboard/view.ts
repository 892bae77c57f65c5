import type { PageResponses, Page } from '../../model/dashboard_responses.js';
import type { ComponentChildren } from './vendor/preact.js';

/**
 * A dashboard page. Its URL fragment is `#page?name=value`, and it gets its data from /api/page?name=value.
 * Every state of a page therefore has a link, and every interaction follows one.
 */
export interface View<P extends Page> {
  readonly title: string;
  /** The delay between a response and the next request, in milliseconds. */
  readonly everyMs: number;
  readonly show: (response: PageResponses[P], params: URLSearchParams) => ComponentChildren;
}

export function linkTo(page: Page, params: Readonly<Record<string, string | number>> = {}): string {
  const texts = Object.entries(params).map(([name, value]): [string, string] => [name, String(value)]);
  return texts.length === 0 ? `#${page}` : `#${page}?${new URLSearchParams(texts).toString()}`;
}
