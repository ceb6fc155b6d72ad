// The topics, records and groups of a small shop.

const CITIES = ["Prague", "Berlin", "Vienna", "Zürau", "Merano", "Trieste", "Riva"];
export const ORDERS = 1200;
/** Order `n` has this time plus `n` seconds. */
export const OPENED_MS = Math.floor(Date.now() / 60_000) * 60_000 - 3_600_000;

export const order = (n) => ({
  partition: n % 3,
  key: `customer-${n % 97}`,
  value: { order: n, status: n % 10 ? "paid" : "refunded", amount: ((n * 7919) % 50_000) / 100, city: CITIES[n % 7], items: [{ sku: `B-${n % 41}`, count: 1 + (n % 3) }] },
  headers: [{ key: "trace-id", value: `t${n}x` }, { key: "source", value: "web" }],
});

export const lines = (count, make) => Array.from({ length: count }, (_, n) => `${JSON.stringify(make(n))}\n`).join("");

export async function openShop(site) {
  await site.ottla("topic create orders payments -p 3");
  await site.ottla("topic create customers -c cleanup.policy=compact");
  await site.ottla("produce orders -f json -z lz4", lines(ORDERS, (n) => ({ ...order(n), timestamp: OPENED_MS + 1000 * n })));
  await site.ottla("produce customers -f json", lines(3, (n) => [
    { key: "<img src=x onerror=alert(1)>", value: '{"id":9007199254740993,"name":"<script>alert(1)</script>"}' },
    { key: "photo", value_base64: "iVBORw0KGgoAAAANSUhEUgAAAAEAAAAB" },
    { key: "gone", value: null },
  ][n]));
  await site.ottla("group seek billing --to +100 --topic orders --yes");
  await site.ottla("group seek audit/eu#1 --to +390 --topic orders --topic customers --yes");
}
