// The types of what checked screens import from api.js.

export interface Query<T> {
  data?: T;
  error?: Error;
}

export function useQuery<T = any>(name: string | null, args?: object, options?: { every?: number; event?: string }): Query<T>;
export function search(body: object, signal: AbortSignal, take: (line: any) => void): Promise<string>;
export function post(name: string, body?: object): Promise<unknown>;
