// The screen of links.

import { until } from "./site.js";

export async function links(site) {
  const source = await site.serve("--listen=127.0.0.1:0", "source");
  const [address] = source.listeners;
  await site.ottla("topic create orders payments -p 2");
  await site.ottla("produce orders", "an order\n");
  await until(() => site.ottla("group seek billing --topic orders --to end --yes"));
  const node = await site.serve("--listen=127.0.0.1:0");
  await site.ottla(`link create old --source ${address} --topics .*`);
  await site.ottla("link status old --wait");
  await until(() => site.ottla("link promote old payments"));

  return {
    async "a link shows what remains to be moved, its lockouts, and what the source has deleted"() {
      await site.open(`http://${node.http}`);
      await site.page.getByRole("link", { name: "Links" }).click();
      await site.shows("Topics of old", [0, 1, 2], ["orders copying 0", "payments promoted 0"]);
      await site.shows("Groups of old", [0, 1], ["billing held"]);
      await site.shows("Lockouts of old", [0, 1, 2], ["payments topic seal"]);
      await site.ottla(`topic delete orders --yes --bootstrap ${address}`);
      await site.sees("The source has deleted the topic");
      await site.look("links");
    },
  };
}
