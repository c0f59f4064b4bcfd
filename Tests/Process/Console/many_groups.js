// Adds 2,000 groups to the responses that the open page gets: 1,000 keyspaces, and one of 1,000 shards. Shard 777 has
// no majority. They are copies of the real keyspace `default`.

const real = window.fetch;
const numbers = Array.from({ length: 1000 }, (_, index) => index + 1);
const names = numbers.flatMap((number) => [`small-${number}`, `large.${number}`]);
const changes = {
  "api/keyspaces": ({ keyspaces }) => {
    const { replicas } = keyspaces.find(({ name }) => name === "default");
    const group = (name) =>
      ({ name, replicasWanted: 3, replicas: replicas.map((replica, index) => ({ ...replica, ...(name === "large.777" && index > 0 && { reachable: false, health: "unreachable" }) })) });
    return { keyspaces: [...numbers.map((number) => group(`small-${number}`)),
      { name: "large", replicasWanted: 3, shards: numbers.map((number) => group(`large.${number}`)) }] };
  },
  "api/cluster": (data) => ({ ...data, may: { ...data.may, shards: false }, safety: { ...data.safety, unavailable: ["large.777"] }, placements: names.map((name) =>
    ({ name, leader: data.member, hasMajority: name !== "large.777", running: 3, wanted: 3, missing: [] })) }),
};
window.fetch = async (url, options) => {
  const response = await real(url, options);
  return changes[url] ? Response.json(changes[url](await response.json())) : response;
};
