// Addresses of screens: #/topics/orders/records?filter=paid

import { useEffect, useState } from "./vendor/hooks.js";

export function link(path, query = {}) {
  const given = Object.entries(query).filter(([, value]) => value != null && value !== "");
  return `#/${path.map(encodeURIComponent).join("/")}${given.length ? `?${new URLSearchParams(given)}` : ""}`;
}

export function go(path, query) {
  location.hash = link(path, query);
  // The browser's own event can come after the user's next change, which would then start from the old address.
  dispatchEvent(new Event("hashchange"));
}

function current() {
  const [, path, query] = location.hash.match(/^#?([^?]*)\??(.*)$/);
  const decode = (part) => new URLSearchParams(`part=${part.replaceAll("+", "%2B").replaceAll("&", "%26")}`).get("part");
  return { path: path.split("/").filter(Boolean).map(decode), query: Object.fromEntries(new URLSearchParams(query)) };
}

export function useRoute() {
  const [route, setRoute] = useState(current);
  useEffect(() => {
    const update = () => setRoute(current());
    update();
    addEventListener("hashchange", update);
    return () => removeEventListener("hashchange", update);
  }, []);
  return route;
}

/** The query of the URL as state, for a filter. A change replaces the entry of the browser's history, so Back skips the typed letters. */
export function useWishes() {
  const { path, query } = useRoute();
  const [wishes, setWishes] = useState(query);
  useEffect(() => setWishes(query), [query]);
  const wish = (changed) => {
    setWishes({ ...wishes, ...changed });
    history.replaceState(null, "", link(path, { ...wishes, ...changed }));
  };
  return [wishes, wish];
}
