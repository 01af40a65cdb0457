/** What a call may change, and therefore what is read back after it. */
enum Effect {
  NONE, STATUS, XATTRS, QUOTA, CONTENT, ENTRIES, ENTRIES_AND_CONTENT, ALL;

  boolean includes(Effect part) {
    return this == part || this == ALL || this == ENTRIES_AND_CONTENT && (part == ENTRIES || part == CONTENT);
  }
}
