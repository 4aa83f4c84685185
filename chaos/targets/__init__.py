"""The clusters that scenarios can run against. chaos.targets.base defines their interface."""
