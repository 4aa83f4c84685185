// The elements of index.html for which `byId` returns a more specific type than HTMLElement.
interface Controls {
  "heal-after": HTMLSelectElement;
  "load-rate": HTMLSelectElement;
  "partition-choice": HTMLSelectElement;
  "partition-isolate": HTMLButtonElement;
}
