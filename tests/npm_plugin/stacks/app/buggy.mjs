// A shop with one bug in each function. It works with any of the stores.

export const shopOf = (store) => ({
  async like(id) {
    const { n } = await store.get(id);
    await store.put({ id, n: n + 1 });
    return { likes: n + 1 };
  },

  async pay(id, { amount }) {
    await store.add(id, amount);
    return {};
  },

  async list() {
    const { items } = await store.page();
    return { ids: items.map((item) => item.id).sort() };
  },

  async ship(id) {
    if ((await store.get(id)).n === 0) {
      await store.put({ id, n: 1 });
      await store.put({ id: `parcel-${id}`, n: 1 });
    }
    return {};
  },
});
