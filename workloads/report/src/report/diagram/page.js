"use strict";
// Draws the message diagram. Times are microseconds. Text from the nodes must only ever become text nodes.

const $ = (id) => document.getElementById(id);
const run = JSON.parse($("run").textContent);
const options = new URLSearchParams(location.hash.slice(1));
const ROWS = Number(options.get("rows")) || 160;
const LANE = run.nodes.length > 5 ? 56 : 68;
/** A message that takes longer has one row for its sending and one for its arrival. */
const LATE = 10_000;
/** Similar messages on a link are folded after the first few, until the link has had none for a while. */
const UNFOLDED = 2;
const PAUSE = 1_000_000;
/** How many of a node's messages stay unfolded at each end of an operation of the proof. */
const AT_OPERATION = 12;

const seconds = (at, digits = 3) => (at / 1e6).toFixed(6).slice(0, digits - 6 || undefined);
const milliseconds = (time) => `${(time / 1e3).toFixed(1)} ms`;
const linkName = (message) => `${run.nodes[message.from]} → ${run.nodes[message.to]}`;

// Payloads. A message's bytes, its decoded summary and its headers are strings with one character for each byte.

const hex = (byte) => byte.charCodeAt(0).toString(16).padStart(2, "0");
const printable = (bytes) => bytes.replace(/[^ -~]/g, ".");
const toBytes = (text) => Array.from(new TextEncoder().encode(text), (byte) => String.fromCharCode(byte)).join("");
const fromBytes = (bytes) => new TextDecoder().decode(Uint8Array.from(bytes, (byte) => byte.charCodeAt(0)), { stream: true });
const inert = (text) => text.replace(/[\0-\x08\x0b\x0c\x0e-\x1f\x7f-\x9f\u202a-\u202e\u2066-\u2069]/g, "\ufffd");
const isBinary = (bytes) => /[\0-\x08\x0b\x0c\x0e-\x1f]/.test(bytes);

/** The payload as text, or null if it is not text. */
function asText(bytes) {
  if (isBinary(bytes)) return null;
  if (!/[\x80-\xff]/.test(bytes)) return bytes;
  const text = fromBytes(bytes);
  return text.includes("\ufffd") ? null : text;
}

function hexDump(bytes) {
  const line = (part, index) =>
    `${(index * 16).toString(16).padStart(4, "0")}  ${Array.from(part, hex).join(" ").padEnd(47)}  ${printable(part)}`;
  return bytes.match(/[^]{1,16}/g).map(line).join("\n");
}

/** What similar messages have in common: the words of their text, and the rough size of binary ones. */
function shape({ bytes, summary, size }) {
  const isText = bytes && !isBinary(bytes);
  const text = (summary || (isText ? bytes : "")).slice(0, 300).replace(/0x[0-9a-f]+|b"(\\.|[^"])*/g, "");
  return [isText || Math.round(2 * Math.log2(size + 1)), ...new Set(text.match(/[a-z]{2,}/gi))].join();
}

function preview({ kind, size, bytes, summary }) {
  if (kind === "reset") return "connection reset";
  if (kind === "tls") return `TLS, ${size} bytes`;
  const text = (summary ? fromBytes(summary) : asText(bytes))?.trim().replace(/\r?\n/g, " ⏎ ");
  if (text !== undefined) return excerpt(text);
  const strings = printable(bytes).replace(/\.{2,}/g, "..");
  return `${size} bytes: ${Array.from(bytes.slice(0, 8), hex).join(" ")} | ${excerpt(strings)}`;
}

/** Shortens a text to its start, its first match and its end. */
function excerpt(text) {
  const match = wanted ? text.search(wanted) : -1;
  if (match > 90) text = `${text.slice(0, 45)}…${text.slice(match - 20)}`;
  return text.length > 240 ? `${text.slice(0, 190)}…${text.slice(-49)}` : text;
}

// The timeline: messages and events in order of time.

function readMessages() {
  const payloads = atob($("payloads").textContent);
  let start = 0;
  return JSON.parse($("messages").textContent).map(([sent, arrived, link, ports, kind, fate, size, ends]) => {
    const [bytes, summary, headers] = ends.map((end, index) => payloads.slice(ends[index - 1] ?? start, end));
    start = ends.at(-1);
    return { sent, arrived, from: link[0], to: link[1], ports, kind, fate, size, bytes, summary, headers, isHit: false, isReply: false };
  });
}

function readEvents() {
  const events = [];
  const add = (type, at, text, node) => at !== null && events.push({ type, at, text, lane: run.nodes.indexOf(node) });
  add("gap", run.captured[0], "The first packet of the capture");
  add("gap", run.captured[1] + 1, "The capture has no later packet");
  for (const { from, to, count } of run.omitted) {
    add("gap", from, `${count} messages from here to ${seconds(to)} s are only in traffic.pcapng`);
  }
  for (const { from, to, text } of run.faults) {
    add("fault", from, `Fault starts: ${text}`);
    add("fault", to, `Fault ends: ${text}`);
  }
  for (const { node, at, role, term } of run.roles) add("role", at, `${node} is seen as ${role}${term && ", "}${term}`, node);
  for (const { node, at, text } of run.logs) add("logged", at, `${node} has logged: ${text}`, node);
  run.operations.forEach(({ node, from, to, text, response }, index) => {
    const result = response ? `; ${response}` : "";
    add("operation", from, `Operation ${index + 1} starts at ${node}: ${text}${to === null ? result : ""}`, node);
    add("operation", to, `Operation ${index + 1} ends at ${node}: ${text}${result}`, node);
  });
  return events;
}

const isLate = (message) => message.arrived - message.sent > LATE;
const involves = (message, lane) => message.from === lane || message.to === lane;

function buildTimeline() {
  const items = readEvents();
  for (const message of messages) {
    items.push({ at: message.sent, message, isArrival: false, isRepeat: false });
    if (isLate(message)) items.push({ at: message.arrived, message, isArrival: true, isRepeat: false });
  }
  return items.sort((a, b) => a.at - b.at);
}

/** The index of the first item at or after a time. */
function indexAt(items, at) {
  const index = items.findIndex((item) => item.at >= at);
  return index < 0 ? items.length - 1 : index;
}

/** Marks the repeats. A node's messages count as new again when its role or term changes. */
function markRepeats() {
  const streaks = run.nodes.map(() => new Map());
  for (const item of timeline) {
    if (item.type === "role") streaks[item.lane]?.clear();
    const { message, at } = item;
    if (!message) continue;
    const key = `${message.to} ${message.fate} ${item.isArrival} ${shape(message)}`;
    const last = streaks[message.from].get(key);
    const count = last && at - last.at < PAUSE ? last.count + 1 : 1;
    streaks[message.from].set(key, { at, count });
    item.isRepeat = count > UNFOLDED;
  }
  for (const { node, from, to } of run.operations) {
    const during = timeline.slice(indexAt(timeline, from), indexAt(timeline, to ?? from));
    const own = during.filter(({ message }) => message && involves(message, run.nodes.indexOf(node)));
    for (const item of [...own.slice(0, AT_OPERATION), ...own.slice(-AT_OPERATION)]) item.isRepeat = false;
  }
}

// Highlights.

const literal = (bytes) => Array.from(bytes, (byte) => `\\x${hex(byte)}`).join("");

/** A pattern for any of the terms, which does not match `k1` in `k12`. */
function anyOf(terms) {
  const bounded = (term) => (/^\d/.test(term) ? "(?<!\\d)" : "") + literal(toBytes(term)) + (/\d$/.test(term) ? "(?!\\d)" : "");
  return `(?:${terms.map(bounded).join("|") || "(?!)"})`;
}

/** Patterns with their descriptions, the most specific first. A small value alone would also match terms and indexes. */
function candidates(query) {
  const digits = /^0x((?:[0-9a-f]{2} ?)+)$/i.exec(query)?.[1].replaceAll(" ", "");
  if (query) return [[digits?.replace(/../g, "\\x$&") ?? literal(toBytes(query)), query]];
  const [key, value] = [anyOf(run.keys), anyOf(run.values)];
  const [keys, values] = [run.keys.join(" or "), run.values.join(" or ")];
  return [
    // The value may follow its length on a line of its own, or the number of its protobuf field.
    [`${key}\\D{1,24}?(?:\\d+\\r\\n|\\d+: "?)?${value}`, `${keys} with ${values}`],
    [key, keys],
    [value, values],
  ].filter(([pattern]) => !pattern.includes("(?!)"));
}

const contains = ({ bytes, summary, headers }, pattern) => [summary, headers, bytes].some((part) => pattern.test(part));

/** Highlights the matches of the first pattern that has any, and finds the next message back after each. */
function highlight() {
  const patterns = candidates($("search").value).map(([pattern, name]) => [new RegExp(pattern), name]);
  const best = patterns.find(([pattern]) => messages.some((message) => contains(message, pattern))) ?? patterns[0];
  wanted = best?.[0];
  marked = wanted && new RegExp(`(${wanted.source}|${anyOf(run.keys)})`);
  const awaited = run.nodes.map(() => []);
  let count = 0;
  for (const message of messages) {
    const { from, to } = message;
    message.isHit = Boolean(wanted && contains(message, wanted));
    message.isReply = awaited[from][to] <= message.sent;
    if (message.isReply) awaited[from][to] = Infinity;
    if (message.isHit) awaited[to][from] = message.arrived ?? Infinity;
    count += message.isHit;
  }
  $("found").textContent = best ? inert(`${count} of ${messages.length} messages contain ${best[1]}`) : `${messages.length} messages`;
}

/** The rows of the chosen view. Consecutive hidden messages share one row. */
function buildRows() {
  const [view, lane] = [$("view").value, run.nodes.indexOf($("node").value)];
  const result = [];
  for (const item of timeline) {
    const { message } = item;
    if (message && lane >= 0 && !involves(message, lane)) continue;
    const isShown = !message || message.isHit || message.isReply || view === "all" || (view === "folded" && !item.isRepeat);
    if (isShown) result.push(item);
    else if (view === "outline") continue;
    else if (result.at(-1)?.folded) result.at(-1).folded.push(item);
    else result.push({ at: item.at, folded: [item] });
  }
  return result.map((row) => (row.folded?.length === 1 ? row.folded[0] : row));
}

// Drawing.

function element(tag, className, ...children) {
  const node = Object.assign(document.createElement(tag), { className });
  node.append(...children.map((child) => (typeof child === "string" ? inert(child) : child)));
  return node;
}

function figure(tag, attributes) {
  const node = document.createElementNS("http://www.w3.org/2000/svg", tag);
  for (const name in attributes) node.setAttribute(name, attributes[name]);
  return node;
}

const button = (text, onclick, className = "") => Object.assign(element("button", className, text), { onclick });
const withMarks = (text) => (marked ? text.split(marked) : [text]).map((part, index) => (index % 2 ? element("mark", "", part) : part));
const roleAt = (node, at) => run.roles.findLast((it) => it.node === node && it.at <= at);
const faultsAt = (at) => run.faults.filter(({ from, to }) => from <= at && at < (to ?? Infinity));
const centre = (lane) => (lane + 0.5) * LANE;

function drawLanes({ at, lane, message, isArrival }) {
  const svg = figure("svg", { "aria-hidden": true });
  if (faultsAt(at).length) svg.append(figure("rect", { class: "faulty", width: 4, height: "100%" }));
  run.nodes.forEach((node, index) => {
    svg.append(figure("line", { class: `life ${roleAt(node, at)?.role ?? ""}`, x1: centre(index), x2: centre(index), y2: "100%" }));
  });
  if (lane >= 0) svg.append(figure("circle", { class: "dot", cx: centre(lane), cy: 10, r: 5 }));
  if (!message) return svg;
  const side = Math.sign(message.to - message.from);
  const isLost = message.arrived === null;
  const arrives = !isLost && (isArrival || !isLate(message));
  const end = centre(message.to) - side * (arrives ? 3 : 16);
  const look = `arrow ${isLost ? "lost" : isLate(message) ? "late" : ""}`;
  const tip = isLost ? `M${end - 4} 6l8 8m0 -8l-8 8` : `M${end - side * 7} 6L${end} 10l${-side * 7} 4`;
  svg.append(figure("path", { class: arrives ? look : `${look} dashed`, d: `M${centre(message.from)} 10H${end}` }));
  svg.append(figure("path", { class: look, d: tip }));
  return svg;
}

function remark({ message, isArrival }) {
  const { sent, arrived, fate } = message;
  if (isArrival) return `arrives, sent at ${seconds(sent)} s: `;
  if (arrived === null) return `${fate?.startsWith("dropped") ? fate : "behind a dropped packet"}: `;
  if (isLate(message)) return `${fate?.startsWith("dropped") ? "dropped and resent" : "delayed"}, arrives at ${seconds(arrived)} s: `;
  return fate ? `+${milliseconds(arrived - sent)} ` : "";
}

function details({ kind, ports, size, bytes, summary, headers, sent, arrived, fate }) {
  const facts = [`${kind} from port ${ports[0]} to ${ports[1]}`, `${size} bytes`, fate];
  facts.push(arrived === null ? "did not arrive during the capture" : `arrived after ${milliseconds(arrived - sent)}`);
  if (bytes && bytes.length < size) facts.push(`only the first ${bytes.length} bytes are shown`);
  const decoded = summary && `${fromBytes(summary)}\n${fromBytes(headers)}\nAs it was sent:\n`;
  return element("pre", "", `${facts.filter(Boolean).join(", ")}\n`, ...withMarks(decoded + (asText(bytes) ?? hexDump(bytes))));
}

function describeFold(folded) {
  const counts = new Map();
  for (const { message } of folded) {
    const name = linkName(message) + (message.arrived === null ? " dropped" : "");
    counts.set(name, (counts.get(name) ?? 0) + 1);
  }
  return `⋯ ${folded.length} similar: ${[...counts].sort().map(([name, count]) => `${name} ×${count}`).join(", ")}`;
}

function drawRow(row) {
  const { message, folded } = row;
  const text = message
    ? element("div", "text", `${linkName(message)} `, element("b", "", remark(row)), element("code", "", ...withMarks(preview(message))))
    : element("div", "text", folded ? describeFold(folded) : row.text);
  const type = row.type ?? (folded ? "repeats" : message.isHit ? "message hit" : "message");
  const node = element("div", `row ${type}`, element("time", "", `${seconds(row.at, 6)} `), drawLanes(row), text);
  Object.assign(node, { row, tabIndex: 0, onfocus: () => select(row) });
  if (row.type) return Object.assign(node, { title: inert(row.text) });
  if (message && options.has("open")) text.append(details(message));
  node.setAttribute("role", "button");
  node.onclick = (event) => {
    const open = text.querySelector("pre");
    if (folded) unfold(row);
    else if (!open) text.append(details(message));
    else if (!open.contains(event.target)) open.remove();
  };
  return node;
}

/** Makes a row the current one, and shows the roles and faults of its time above the lanes. */
function select(row) {
  current = row;
  const names = run.nodes.map((node) => {
    const { role = "", term = "" } = roleAt(node, row.at) ?? {};
    return element("div", role, `${node}\n${role}\n${term}`);
  });
  const faults = faultsAt(row.at).map((it) => it.text).join("; ") || "none";
  $("heads").replaceChildren(element("time", "", `${seconds(row.at)} s`), element("div", "names", ...names), element("div", "", `Faults at this time: ${faults}`));
}

/** Draws the rows around one, and moves to it. */
function show(index) {
  const first = Math.max(0, index - Math.floor(ROWS / 2));
  const drawn = rows.slice(first, first + ROWS).map(drawRow);
  $("rows").replaceChildren(...drawn);
  if (first > 0) $("rows").prepend(button("earlier", () => show(first)));
  if (first + ROWS < rows.length) $("rows").append(button("later", () => show(first + ROWS)));
  $("rows").scrollTop = drawn[index - first].offsetTop - $("rows").clientHeight / 4;
  if (!document.activeElement.matches("select")) drawn[index - first].focus({ preventScroll: true });
  select(rows[index]);
}

// Navigation.

function unfold(row) {
  const index = rows.indexOf(row);
  rows = rows.slice(0, index).concat(row.folded, rows.slice(index + 1));
  show(index);
}

const goTo = (at) => show(indexAt(rows, at));

function refresh(at = current.at) {
  rows = buildRows();
  goTo(at);
}

/** Moves to the next row in a direction that passes a test, and wraps around. */
function step(direction, test = (row) => row.message?.isHit) {
  const start = rows.indexOf(current) + rows.length;
  for (let distance = 1; distance <= rows.length; distance++) {
    const index = (start + direction * distance) % rows.length;
    if (test(rows[index])) return show(index);
  }
}

function followScroll() {
  const { scrollTop, clientHeight, children } = $("rows");
  const visible = [...children].filter(({ row, offsetTop }) => row && offsetTop >= scrollTop && offsetTop < scrollTop + clientHeight);
  if (visible.length && !visible.some(({ row }) => row === current)) select(visible[visible.length >> 1].row);
}

const KEYS = {
  n: () => step(1),
  p: () => step(-1),
  o: () => step(1, (row) => row.type === "operation"),
  j: (target) => target.nextElementSibling?.focus(),
  k: (target) => target.previousElementSibling?.focus(),
  "/": () => $("search").focus(),
  Enter: (target) => target.click(),
};

function onKey(event) {
  if (event.target.matches("input, select") || event.ctrlKey || event.metaKey || event.altKey || !KEYS[event.key]) return;
  event.preventDefault();
  KEYS[event.key](event.target);
}

function start() {
  document.documentElement.classList.add("live");
  document.body.style.setProperty("--lanes", `${run.nodes.length * LANE}px`);
  $("title").textContent = document.title;
  const isCovered = !run.operations.length || (run.captured[0] - PAUSE <= run.focus && run.focus <= run.captured[1] + PAUSE);
  $("coverage").textContent = inert(run.coverage) + (isCovered ? "" : " It has no packets from the time of the proof.");
  $("node").append(...run.nodes.map((node) => element("option", "", node)));
  run.operations.forEach(({ node, from, text }, index) => {
    $("operations").append(button(`${index + 1}. ${seconds(from)} s, ${node}: ${text}`, () => goTo(from), from === run.focus ? "focus" : ""));
  });
  for (const id of ["view", "node", "search", "at"]) $(id).value = options.get(id) ?? $(id).value;
  $("view").onchange = $("node").onchange = () => refresh();
  $("at").onchange = () => goTo($("at").value * 1e6);
  $("search").onchange = () => {
    highlight();
    refresh();
    step(1);
  };
  $("next").onclick = KEYS.n;
  $("previous").onclick = KEYS.p;
  $("rows").onscroll = followScroll;
  document.onkeydown = onKey;
  window.onhashchange = () => location.reload();
  markRepeats();
  highlight();
  refresh($("at").value ? $("at").value * 1e6 : run.focus);
}

const messages = readMessages();
const timeline = buildTimeline();
/** The rows of the view, the current one, the pattern of highlighted messages, and that of marked text. */
let rows, current, wanted, marked;
start();
