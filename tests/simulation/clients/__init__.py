"""Small clients that cost little CPU and take no real time, so that a seed replays them."""
