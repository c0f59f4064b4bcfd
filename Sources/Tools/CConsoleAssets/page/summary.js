// One line that tells a resource from others of its type. With validation off, any element may have any shape.

import { Decimal, get, list } from "./json.js";

const NHS_NUMBER = "https://fhir.nhs.uk/Id/nhs-number";
const CHARACTERS_MAX = 200;

const text = (value, ...path) => {
  const found = get(value, ...path);
  return typeof found === "string" || found instanceof Decimal ? String(found) : "";
};
const words = (...parts) => parts.filter(Boolean).join(" ");
const concept = (value) => text(value, "text") || text(value, "coding", 0, "display") || text(value, "coding", 0, "code");

function title(resource) {
  const human = get(resource, "name", 0);
  return text(resource, "title") || text(resource, "name") || text(human, "text")
    || words(...list(human, "given").map((given) => text(given)), text(human, "family"))
    || ["code", "medicationCodeableConcept", "vaccineCode", "type"].map((element) => concept(get(resource, element))).find(Boolean);
}

export function summary(resource) {
  const nhsNumber = text(list(resource, "identifier").find((identifier) => get(identifier, "system") === NHS_NUMBER), "value");
  const quantity = get(resource, "valueQuantity");
  const line = [
    title(resource),
    words(text(quantity, "comparator") + text(quantity, "value"), text(quantity, "unit")),
    nhsNumber && `NHS number ${nhsNumber.replace(/^(\d{3})(\d{3})(\d{4})$/, "$1 $2 $3")}`,
    text(resource, "birthDate") && `born ${text(resource, "birthDate")}`,
    text(resource, "status"),
    text(resource, "subject", "reference") || text(resource, "patient", "reference"),
  ].filter(Boolean).join(" · ");
  return line.length > CHARACTERS_MAX ? `${line.slice(0, CHARACTERS_MAX)}…` : line;
}
