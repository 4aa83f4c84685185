beforeAll(require("jest-dynalite").startDb);
afterAll(require("jest-dynalite").stopDb);
require("jest-dynalite/setupTables");
require("jest-dynalite/clearAfterEach");
