"""Compares every way of reading and writing a file with ext4.

steps.py draws the steps for one file, calls.py carries them out in a process, and judge.py compares
the answers. The steps do not overlap, so there is only one right answer.
"""
