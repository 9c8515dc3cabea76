// Refreshes the elements with `data-live` from the page's own URL. Changes only the nodes that
// differ, so that focus, selection and scroll position stay. The page also works without this file.

const REFRESH_MS = 2_000;
// After this time without an answer, the page says that its data is old.
const LATE_MS = 6_000;
const TIMEOUT_MS = 65_000;

const byId = (id) => document.getElementById(id);
const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));
let paused = false;
let heldBySelection = false;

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
    const response = await fetch(location.href, {
      headers: { "shown-versions": costly.map((section) => section.dataset.version).join(" ") },
      signal: AbortSignal.timeout(TIMEOUT_MS),
    });
    const fresh = new DOMParser().parseFromString(await response.text(), "text/html");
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
  const { ok } = await fetch(location.href, { method: "HEAD" });
  if (ok) location.replace(location.href.split("#")[0]);
}
