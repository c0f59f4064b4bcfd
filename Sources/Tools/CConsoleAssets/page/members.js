// Members' and zones' names, for every view.

import { name } from "./dom.js";

/** A member has no name until its first start. */
export const memberName = (member) => name(member.name || member.id);

/** Protobuf's JSON has IDs in decimal, and everything else has them in hexadecimal. */
export const hexID = (decimal) => BigInt(decimal).toString(16);

/** `data` is the cluster's status. */
export const nameOf = (data, id) => memberName(data.members.find((member) => member.id === id) ?? { id });

export const zoneName = (zone) => (zone ? ["Zone ", name(zone)] : "No zone");

const collator = new Intl.Collator("en", { numeric: true });
export const inOrder = collator.compare;
export const byName = (a, b) => inOrder(a.name, b.name);
export const zonesOf = (members) => [...new Set(members.map((member) => member.zone ?? ""))].sort(inOrder);
