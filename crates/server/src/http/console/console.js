// Keeps the page up to date. Parts that have not changed stay, with their selection and focus.

const PERIOD_MS = 2000;
const TIMEOUT_MS = 8000;

const main = document.querySelector("main");
const stale = document.querySelector("#stale");
let updated = new Date();

function patch(shown, fresh) {
  if (shown.isEqualNode(fresh)) return;
  const children = [...fresh.childNodes];
  if (shown.cloneNode().isEqualNode(fresh.cloneNode()) && shown.childNodes.length === children.length) {
    children.forEach((child, index) => patch(shown.childNodes[index], child));
  } else if (shown === main) {
    main.replaceChildren(...children);
  } else {
    shown.replaceWith(fresh);
  }
}

async function refresh() {
  try {
    const response = await fetch(location.href, { signal: AbortSignal.timeout(TIMEOUT_MS) });
    if (!response.ok) throw new Error(response.statusText);
    patch(main, new DOMParser().parseFromString(await response.text(), "text/html").querySelector("main"));
    updated = new Date();
    stale.hidden = true;
  } catch {
    if (stale.hidden) stale.textContent = `The node does not answer. This page is from ${updated.toLocaleTimeString()}.`;
    stale.hidden = false;
  }
}

for (;;) {
  await new Promise((resolve) => setTimeout(resolve, PERIOD_MS));
  if (!document.hidden) await refresh();
}
