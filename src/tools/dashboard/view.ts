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
  /** Derives the parameters of the request from those of the URL. By default, they are the same. */
  readonly toQuery?: (params: URLSearchParams) => URLSearchParams;
  /**
   * The form that selects what the page shows. It stays usable while a request is slow or fails, so it gets the
   * parameters of the current URL, and the page's last response, which may be for other ones.
   */
  readonly controls?: (response: PageResponses[P] | null, params: URLSearchParams) => ComponentChildren;
  readonly show: (response: PageResponses[P], params: URLSearchParams) => ComponentChildren;
}

export function linkTo(page: Page, params: Readonly<Record<string, string | number>> = {}): string {
  const texts = Object.entries(params).map(([name, value]): [string, string] => [name, String(value)]);
  return texts.length === 0 ? `#${page}` : `#${page}?${new URLSearchParams(texts).toString()}`;
}
