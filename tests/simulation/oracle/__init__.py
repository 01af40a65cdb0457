"""What must hold, judged only by what clients and operators see."""
