// The frame around all screens: navigation, keys, the theme, and the login.

import { logOut, useQuery, useStaleSince } from "./api.js";
import { Empty, ErrorNotice, Heading, html, Session, toast, Toasts } from "./parts/basics.js";
import { Icon } from "./parts/icons.js";
import { Palette } from "./parts/palette.js";
import { Stale } from "./parts/stale.js";
import { link, useRoute } from "./router.js";
import { Access } from "./screens/access.js";
import { Connector, Connectors } from "./screens/connectors.js";
import { Group } from "./screens/group.js";
import { Groups } from "./screens/groups.js";
import { Links } from "./screens/links.js";
import { Login } from "./screens/login.js";
import { Node, Nodes } from "./screens/nodes.js";
import { Overview } from "./screens/overview.js";
import { Subject, Subjects } from "./screens/schemas.js";
import { Timeline } from "./screens/timeline.js";
import { Topic } from "./screens/topic.js";
import { Topics } from "./screens/topics.js";
import { Transactions } from "./screens/transactions.js";
import { useEffect, useLayoutEffect, useRef, useState } from "./vendor/hooks.js";
import { render } from "./vendor/preact.js";
import { BROWSER_ZONE } from "./zone.js";

const SECTIONS = [
  { id: "overview", title: "Overview", screen: Overview },
  { id: "nodes", title: "Nodes", screen: Nodes, item: Node },
  { id: "topics", title: "Topics", screen: Topics, item: Topic },
  { id: "schemas", title: "Schemas", screen: Subjects, item: Subject, needs: "has_schemas" },
  { id: "groups", title: "Groups", screen: Groups, item: Group },
  { id: "connectors", title: "Connectors", screen: Connectors, item: Connector, needs: "has_connectors" },
  { id: "links", title: "Links", screen: Links, needs: "has_links" },
  { id: "transactions", title: "Transactions", screen: Transactions },
  { id: "access", title: "Access", screen: Access },
  { id: "timeline", title: "Timeline", screen: Timeline },
];

const brand = () => html`<a class="brand" href="#/"><img src="icon.svg" alt="" width="26" height="26" />Ottla</a>`;

function App() {
  const { data: session, error } = useQuery("session", {}, { every: 5000, event: "session" });
  if (session && !session.needs_login) {
    return html`<${Session.Provider} value=${session}><${Shell} key=${session.user} session=${session} /><//>`;
  }
  if (!session && !error) return null;
  const closed = error ?? (session.closed && { message: session.closed });
  return html`<main class="alone">
    ${brand()}
    ${closed ? html`<${ErrorNotice} error=${closed} />` : html`<${Login} session=${session} />`}
  </main>`;
}

function Shell({ session }) {
  const { path: [id = "overview", name, tab], query } = useRoute();
  const [isJumping, setJumping] = useState(false);
  const main = useRef();
  const staleSince = useStaleSince();
  const section = SECTIONS.find((it) => it.id === id);
  const sections = SECTIONS.filter((it) => !it.needs || session[it.needs]);
  const Screen = (name != null && section?.item) || section?.screen || Missing;
  const place = section?.item ? `${id}/${name}` : id;
  const first = useRef(place);
  useLayoutEffect(() => {
    const listen = (event) => onKey(event, () => setJumping(true));
    addEventListener("keydown", listen);
    return () => removeEventListener("keydown", listen);
  }, []);
  useEffect(() => {
    document.querySelector(".side [aria-current]")?.scrollIntoView({ block: "nearest", inline: "center" });
    if (first.current === place) return;
    first.current = null;
    if (!main.current.contains(document.activeElement)) main.current.focus({ preventScroll: true });
    scrollTo(0, 0);
  }, [place]);
  return html`<div class="shell">
    <header class="side">
      <button class="skip" onClick=${() => main.current.focus()}>Skip to the content</button>
      ${brand()}
      <button class="jump" aria-label="Go to… Ctrl K" onClick=${() => setJumping(true)}>
        <${Icon} name="search" /><span>Go to…</span> <kbd>Ctrl K</kbd>
      </button>
      <nav aria-label="Sections">
        ${sections.map((it) => html`<a href=${link([it.id])} aria-current=${it === section ? "page" : undefined}>
          <${Icon} name=${it.id} />${it.title}
        </a>`)}
      </nav>
      <${Account} session=${session} />
    </header>
    <main ref=${main} tabindex="-1" class=${staleSince != null || !session.has_controller ? "stale" : undefined}>
      <${Stale} since=${staleSince} session=${session} isOverview=${id === "overview"} />
      <${Screen} key=${place} name=${name} tab=${tab} query=${query} />
    </main>
    ${isJumping && html`<${Palette} sections=${sections} close=${() => setJumping(false)} />`}
    <${Toasts} />
  </div>`;
}

function Account({ session }) {
  return html`<div class="account">
    <div>
      <p><strong>${session.user ?? "Anonymous"}</strong></p>
      <p class="quiet">Node ${session.node} · ${session.read_only ? "read-only" : `v${session.version}`}</p>
      <p class="quiet" title="Times are in ${BROWSER_ZONE}">Times in ${BROWSER_ZONE}</p>
    </div>
    <button class="plain square" aria-label="Light or dark" title="Light or dark" onClick=${switchTheme}>
      <${Icon} name="theme" />
    </button>
    ${session.user != null && html`<button class="plain square" aria-label="Log out" title="Log out"
      onClick=${() => logOut().catch((error) => toast(`Not logged out: ${error.message}`))}><${Icon} name="leave" /></button>`}
  </div>`;
}

const Missing = () => html`<${Heading} title="Not found" />
  <div class="card"><${Empty} icon="search" title="The console has no such screen"><a href="#/">Go to the overview</a><//></div>`;

function onKey(event, jump) {
  if (document.querySelector("dialog[open]")) return;
  const isModified = event.ctrlKey || event.metaKey || event.altKey;
  const isTyping = event.target.matches("input:not([type=checkbox]), select, textarea");
  if (event.key === "k" && (event.ctrlKey || event.metaKey)) {
    jump();
  } else if (isModified || isTyping) {
    return;
  } else if (event.key === "/") {
    document.querySelector("main input[type=search]")?.focus();
  } else if (event.key === "j" || event.key === "k") {
    const rows = [...document.querySelectorAll("main tr.opens")];
    const at = rows.indexOf(document.activeElement.closest("tr"));
    rows[Math.max(0, at + (event.key === "j" ? 1 : -1))]?.querySelector("a").focus();
  } else {
    return;
  }
  event.preventDefault();
}

/** A choice that equals that of the system is not stored, so the console follows the system again. */
function switchTheme() {
  const system = matchMedia("(prefers-color-scheme: dark)").matches ? "dark" : "light";
  const theme = (localStorage.getItem("ottla-theme") ?? system) === "dark" ? "light" : "dark";
  if (theme === system) localStorage.removeItem("ottla-theme");
  else localStorage.setItem("ottla-theme", theme);
  applyTheme();
}

function applyTheme() {
  document.documentElement.dataset.theme = localStorage.getItem("ottla-theme") ?? "system";
}

applyTheme();
render(html`<${App} />`, document.getElementById("app"));
