export class Shop {
  #shop;

  constructor(shop) {
    this.#shop = shop;
  }

  like = (id) => this.#shop.like(id);
  pay = (id, payment) => this.#shop.pay(id, payment);
  list = () => this.#shop.list();
  ship = (id) => this.#shop.ship(id);
}
