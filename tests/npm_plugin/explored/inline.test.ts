// The marks of exploration move the first matcher to the right, so that a search from its column finds the second.
test("writes inline snapshots", () => {
  expect(Math.abs(Math.sign(1))).toMatchInlineSnapshot();
  expect(2).toMatchInlineSnapshot();
});
