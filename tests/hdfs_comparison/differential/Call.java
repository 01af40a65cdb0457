import java.util.List;

/** One call with all its arguments, which can be sent to either cluster. */
record Call(String name, Effect effect, Caller caller, List<Target> targets, String arguments, Action action) {
  enum Route { FIRST, SECOND, WEBHDFS }

  record Caller(String user, Route route) {
    static final Caller SUPERUSER = new Caller(System.getProperty("user.name"), Route.FIRST);

    /** A client's umask is fixed, so the clients have different ones. */
    String umask() {
      return List.of("022", "002", "000", "022", "027").get(Math.floorMod(List.of("alice", "bob", "carol").indexOf(user) * 2 + route.ordinal(), 5));
    }
  }

  interface Action {
    void run(Side.Session session) throws Exception;
  }

  String heading() {
    return caller.route == Route.WEBHDFS ? name + " (WebHDFS)" : name;
  }

  @Override public String toString() {
    return (caller.user + "@" + caller.route.name().toLowerCase() + " " + name + " " + targets + " " + arguments).strip();
  }
}
