// The shop without its bugs.

export const shopOf = (store) => ({
  async like(id) {
    const { n } = await store.get(id);
    await store.replace({ id, n: n + 1 }, n);
    return { likes: n + 1 };
  },

  async pay(id, { payment, amount }) {
    await store.put({ id: `${id}-${payment}`, n: amount });
    return {};
  },

  async list() {
    const ids = [];
    let page;
    do {
      page = await store.page(page?.next);
      ids.push(...page.items.map((item) => item.id));
    } while (page.next);
    return { ids: ids.sort() };
  },

  async ship(id) {
    if ((await store.get(id)).n === 0) {
      await store.put({ id: `parcel-${id}`, n: 1 });
      await store.put({ id, n: 1 });
    }
    return {};
  },
});
