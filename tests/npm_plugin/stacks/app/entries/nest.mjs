import "reflect-metadata";
import { Body, Controller, Get, HttpCode, Inject, Param, Post } from "@nestjs/common";

export class ShopController {
  constructor(shop) {
    this.shop = shop;
  }

  list() {
    return this.shop.list();
  }

  act({ action, id }, body) {
    return this.shop[action](id, body);
  }
}

// This is what TypeScript makes of decorators.
const { prototype } = ShopController;
const decorate = (name, ...all) =>
  Reflect.decorate(all, prototype, name, Object.getOwnPropertyDescriptor(prototype, name));
decorate("list", Get("list"));
decorate("act", Post(":action/:id"), HttpCode(200));
Param()(prototype, "act", 0);
Body()(prototype, "act", 1);
Inject("shop")(ShopController, undefined, 0);
Controller()(ShopController);
