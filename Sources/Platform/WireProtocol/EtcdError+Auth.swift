import Primitives

/// The errors of etcd's Auth service, by which its clients recognise them.
extension EtcdError {
    package static let rootUserMissing = EtcdError(9, "etcdserver: root user does not exist")
    package static let rootRoleMissing = EtcdError(
        9, "etcdserver: root user does not have root role")
    package static let userExists = EtcdError(9, "etcdserver: user name already exists")
    /// Also the response to a request without credentials.
    package static let userEmpty = EtcdError(
        3, "etcdserver: user name is empty", cause: .userMissing)
    package static let userNotFound = EtcdError(9, "etcdserver: user name not found")
    package static let roleExists = EtcdError(9, "etcdserver: role name already exists")
    package static let roleEmpty = EtcdError(3, "etcdserver: role name is empty")
    package static let roleNotFound = EtcdError(9, "etcdserver: role name not found")
    package static let roleNotGranted = EtcdError(9, "etcdserver: role is not granted to the user")
    package static let permissionNotGiven = EtcdError(3, "etcdserver: permission not given")
    package static let permissionNotGranted = EtcdError(
        9, "etcdserver: permission is not granted to the role")
    package static let permissionDenied = EtcdError(
        7, "etcdserver: permission denied", cause: .permissionDenied)
    package static let authFailed = EtcdError(
        3, "etcdserver: authentication failed, invalid user ID or password",
        cause: .authenticationFailed)
    package static let invalidAuthToken = EtcdError(
        16, "etcdserver: invalid auth token", cause: .invalidToken)
    package static let invalidAuthManagement = EtcdError(3, "etcdserver: invalid auth management")

    /// Ends a stream. It is UNAVAILABLE, so that clients reconnect with their current credentials.
    package static let credentialsChanged = EtcdError(
        14, "spine: the stream's credentials are no longer valid; open it again")
}
