// Refreshes the elements with `data-live` from the page's own URL. Changes only the nodes that
// differ, so that focus, selection and scroll position stay. Also sends the page secret, without
// which a sign-in's cookie counts for nothing. A viewer who needs no sign-in can do without this
// file.

const REFRESH_MS = 2_000;
// After this time without an answer, the page says that its data is old.
const LATE_MS = 6_000;
const TIMEOUT_MS = 65_000;
const PAGE_SECRET = "page-secret";

const byId = (id) => document.getElementById(id);
const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));
let paused = false;
let heldBySelection = false;

// Unlike a cookie, the storage belongs to one port. A browser may refuse all access to it.
function pageSecret() {
  try {
    return localStorage.getItem(PAGE_SECRET) ?? "";
  } catch {
    return "";
  }
}

function drawPageSecret() {
  const bytes = [...crypto.getRandomValues(new Uint8Array(16))];
  const digits = bytes.map((byte) => byte.toString(16).padStart(2, "0"));
  localStorage.setItem(PAGE_SECRET, digits.join(""));
}

function fetchThisPage(headers = {}, method = "GET") {
  return fetch(location.href, {
    method,
    headers: { ...headers, [PAGE_SECRET]: pageSecret() },
    signal: AbortSignal.timeout(TIMEOUT_MS),
  });
}

const parse = async (response) =>
  new DOMParser().parseFromString(await response.text(), "text/html");

// A link cannot carry the page secret. With a form, the browser still streams the file to disk.
function download(url) {
  const form = Object.assign(document.createElement("form"), { method: "post", action: url });
  document.body.appendChild(form).submit();
  form.remove();
}

// Replaces the empty page that the node sends for a cookie alone.
async function load() {
  const loader = byId("loader");
  if (location.pathname.endsWith(".csv")) {
    loader.textContent = "Your download begins.";
    download(location.href);
    return;
  }
  try {
    const response = await fetchThisPage();
    const page = await parse(response);
    // A search may have led to an invoice.
    history.replaceState(history.state, "", response.url + location.hash);
    document.title = page.title;
    document.body.replaceWith(page.body);
  } catch {
    loader.textContent = "The node does not answer. Reload this page to try again.";
    return;
  }
  document.querySelector("[autofocus]")?.focus();
  // The browser cannot restore the position in a page that was still empty.
  scrollTo(0, history.state?.scrollY ?? 0);
  addEventListener("scrollend", () => history.replaceState({ scrollY }, ""));
}

// Nodes with the same key show the same thing. A link never turns into a link to something else.
function key(node) {
  if (!(node instanceof Element)) return node.nodeName;
  const name = node.id || node.dataset.key || node.getAttribute("href") || node.classList[0];
  return `${node.nodeName} ${name}`;
}

function isSelected(node) {
  const selection = getSelection();
  const selected = !selection.isCollapsed && selection.getRangeAt(0).intersectsNode(node);
  heldBySelection ||= selected;
  return selected;
}

// A node that the viewer is using stays, and is marked as outdated.
function remove(node) {
  if (node.contains(document.activeElement) || isSelected(node)) node.classList?.add("outdated");
  else node.remove();
}

function update(shown, fresh) {
  if (shown.isEqualNode(fresh)) return;
  if (shown instanceof Text) {
    if (!isSelected(shown)) shown.data = fresh.data;
    return;
  }
  // The server leaves a costly section empty if we have its version.
  if (fresh.matches(".costly:empty")) return;

  for (const name of shown.getAttributeNames()) {
    if (name !== "open" && !fresh.hasAttribute(name)) shown.removeAttribute(name);
  }
  for (const { name, value } of fresh.attributes) {
    if (shown.getAttribute(name) !== value) shown.setAttribute(name, value);
  }
  // No node is moved, because that would take its focus away.
  const rest = [...shown.childNodes];
  for (const child of [...fresh.childNodes]) {
    const index = rest.findIndex((node) => key(node) === key(child));
    if (index < 0) {
      shown.insertBefore(child, rest[0] ?? null);
    } else {
      rest.splice(0, index).forEach(remove);
      update(rest.shift(), child);
    }
  }
  rest.forEach(remove);
}

// Scrolls so that a visible element with the focus stays where it is. The browser would hold some
// other element in place, and a button could move away under the pointer.
function keepingFocusInPlace(change) {
  const focused = document.activeElement;
  const top = () => focused.getBoundingClientRect().top;
  const before = top();
  change();
  if (focused !== document.body && before >= 0 && before < innerHeight) scrollBy(0, top() - before);
}

// A screen reader announces each change of this text.
function report(state, text, linkText) {
  const line = byId("connection");
  if (line.firstChild?.data === text) return;
  document.body.dataset.connection = state;
  line.textContent = text;
  if (linkText) {
    const href = location.href.split("#")[0];
    line.append(" ", Object.assign(document.createElement("a"), { href, textContent: linkText }));
  }
}

function reportSuccess() {
  if (!byId("read-at").hasAttribute("data-current")) report("paused", "May be out of date");
  else if (heldBySelection) report("paused", "Up to date, except for the selected text");
  else report("live", "Up to date");
}

async function refresh() {
  const noAnswer = () => paused || report("lost", "Out of date: the node does not answer.");
  const late = setTimeout(noAnswer, LATE_MS);
  const costly = [...document.querySelectorAll(".costly:not(:empty)")];
  try {
    const versions = costly.map((section) => section.dataset.version).join(" ");
    const response = await fetchThisPage({ "shown-versions": versions });
    const fresh = await parse(response);
    if (paused) return;
    if (response.ok) {
      heldBySelection = false;
      keepingFocusInPlace(() => {
        for (const part of fresh.querySelectorAll("[data-live]")) update(byId(part.id), part);
        reportSuccess();
      });
    } else if (fresh.getElementById("sign-in")) {
      report("lost", "Out of date: your sign-in has ended.", "Sign in");
    } else {
      report("lost", "Out of date: the node answers with an error.", "Show it");
    }
  } catch {
    noAnswer();
  } finally {
    clearTimeout(late);
  }
}

// Tells the server the viewer's time zone. Returns whether the server knew it already.
function shareTimeZone() {
  const { timeZone } = Intl.DateTimeFormat().resolvedOptions();
  const cookie = `billingd-zone=${timeZone}|${-60 * new Date().getTimezoneOffset()}`;
  const known = document.cookie.includes(cookie);
  document.cookie = `${cookie}; Path=/; SameSite=Lax`;
  return known;
}

// Until the server knows the viewer's time zone, it uses the day in UTC. That may be tomorrow here.
function useOwnToday() {
  const offsetMs = 60_000 * new Date().getTimezoneOffset();
  const today = new Date(Date.now() - offsetMs).toISOString().slice(0, 10);
  for (const input of document.querySelectorAll("input[data-today]")) {
    if (input.value === input.max && input.dataset.today === "default") input.value = today;
    input.max = today;
  }
}

async function keepFresh(atOnce) {
  const button = byId("pause");
  button.hidden = false;
  button.onclick = () => {
    paused = !paused;
    button.textContent = paused ? "Resume updates" : "Pause updates";
    report("paused", paused ? "Updates are paused" : "Updating");
  };
  reportSuccess();
  if (atOnce) await refresh();
  for (;;) {
    await sleep(REFRESH_MS);
    if (paused) continue;
    if (document.hidden) report("paused", "Updating");
    else await refresh();
  }
}

// Each sign-in gets a new secret, because another program may have had this port before.
addEventListener("submit", ({ target }) => {
  if (target.id === "sign-in") drawPageSecret();
});

// Other forms would put the secret into the address.
addEventListener("formdata", ({ target, formData }) => {
  if (target.getAttribute("method") === "post") formData.set(PAGE_SECRET, pageSecret());
});

addEventListener("click", (click) => {
  const link = click.target.closest("a[download]");
  if (!link || !pageSecret()) return;
  click.preventDefault();
  download(link.href);
});

// The second click of a double click would confirm a form that the first one has only just brought.
addEventListener("click", (click) => {
  if (click.detail > 1 && click.target.closest("button.primary")) click.preventDefault();
});

// A form's new balance holds only for the values with which the node has computed it.
addEventListener("input", ({ target }) => {
  if (!target.matches("[data-previewed]")) return;
  for (const cell of target.form.querySelectorAll(".after")) cell.textContent = "?";
  for (const note of target.form.querySelectorAll(".previewed")) note.remove();
  const preview = { name: "preview", value: "1", formNoValidate: true };
  const button = Object.assign(target.form.querySelector("button.primary"), preview);
  button.textContent = "Show the new balance";
});

if (byId("loader")) await load();

// The answer to a form, such as its new balance, must not stay in the browser's history as a POST.
// It is never cached, so Back would end at an error page. Now Back and Reload ask for a new form.
if (document.querySelector("form.dialog")) history.replaceState(null, "", location.href);

// The notice of a saved change leaves the address, so that a reload does not show it again.
if (location.hash === "#done" && byId("done")) {
  byId("done").classList.add("shown");
  byId("done").focus();
  history.replaceState(null, "", location.pathname + location.search);
}

const zoneWasKnown = shareTimeZone();
if (!zoneWasKnown) useOwnToday();
if (byId("connection")) keepFresh(!zoneWasKnown);

// A link from another site arrives without the SameSite cookie. Our own request carries it.
if (byId("sign-in") && location.pathname !== "/sign-in") {
  const { ok } = await fetchThisPage({}, "HEAD");
  if (ok) location.replace(location.href.split("#")[0]);
}
