"""The real cluster in virtual time, under generated load, faults and procedures. See docs/development/simulation.md.

    search ─► plan ─► trial ═► execution ─► actions ─► clients, site ─► daemons        (═► enters virtual time)
                                               └─► oracle

A new feature needs only a module in `actions`; `catalog` says how to write one.
"""
