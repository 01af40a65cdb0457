package ozonide.tests;

import java.util.Date;
import java.util.HashSet;
import java.util.List;
import java.util.Locale;
import org.apache.hadoop.ozone.security.acl.*;
import org.apache.hadoop.security.UserGroupInformation;
import org.apache.ranger.plugin.audit.RangerDefaultAuditHandler;
import org.apache.ranger.plugin.policyengine.*;
import org.apache.ranger.plugin.service.RangerBasePlugin;

/** Passes the questions of Java's OM to Ranger's engine, client and audit. Ranger's own class for that is not on Maven Central. */
public class RangerOzoneAuthorizer implements IAccessAuthorizer {
  private static final RangerBasePlugin PLUGIN = new RangerBasePlugin("ozone", "ozone");

  static {
    PLUGIN.init();
    PLUGIN.setResultProcessor(new RangerDefaultAuditHandler());
  }

  @Override
  public boolean checkAccess(IOzoneObj asked, RequestContext context) {
    OzoneObj object = (OzoneObj) asked;
    int depth = List.of("VOLUME", "BUCKET", "KEY").indexOf(object.getResourceType().name());
    if (depth < 0) {
      return false;
    }
    String[] levels = {"volume", "bucket", "key"};
    String[] names = {object.getVolumeName(), object.getBucketName(), object.getKeyName()};
    RangerAccessResourceImpl resource = new RangerAccessResourceImpl();
    for (int level = 0; level <= depth; level++) {
      resource.setValue(levels[level], names[level]);
    }
    resource.setOwnerUser(context.getOwnerName());
    UserGroupInformation user = context.getClientUgi();
    String access = context.getAclRights().name().toLowerCase(Locale.ROOT);
    RangerAccessRequestImpl request = new RangerAccessRequestImpl(resource, access, user.getShortUserName(), new HashSet<>(user.getGroups()), null);
    request.setAction(access);
    request.setRequestData(object.getPath());
    request.setClientIPAddress(context.getIp().getHostAddress());
    request.setAccessTime(new Date());
    RangerAccessResult result = PLUGIN.isAccessAllowed(request);
    return result != null && result.getIsAllowed();
  }
}
