"""The life of one secure cluster: upgrade, faults and total loss, under load through every interface."""
