// The types that the pages need besides those of the API, which generate.js writes to api.ts. Only `tsc` reads this file.

declare global {
  type Words = typeof import('../../../broker/console/web/words/en.json');
  type Nested<T> = T | readonly Nested<T>[];

  namespace Api {
    type Maybe<T> = T | null | Unknown;
    type List<T> = Omit<ListOfSetView, 'items'> & { items: T[] };
    type Request = { method: string; path: string; body?: unknown; headers?: Record<string, string> };
  }
}

export {};
