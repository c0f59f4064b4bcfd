import Glibc
import NIOCore

/// The file of a Unix socket that the node listens on.
package enum SocketFile {
    /// Removes a socket that a dead process left at `path`, and checks that one can be created.
    /// Any other file, and a socket that a process listens on, are left alone.
    ///
    /// - Returns: the reason why the node cannot listen there, if there is one.
    static func prepare(_ path: String) -> String? {
        guard let address = try? SocketAddress(unixDomainSocketPath: path) else {
            return "the path is too long"
        }
        var status = stat()
        if lstat(path, &status) == 0 {
            guard status.st_mode & S_IFMT == S_IFSOCK else {
                return "the file exists and is not a socket"
            }
            switch connectOnce(address) {
            case nil, EAGAIN?: return "another process listens on it"
            case ECONNREFUSED?: break
            case let code?: return String(cString: strerror(code))
            }
            guard unlink(path) == 0 else { return String(cString: strerror(errno)) }
        }
        if let code = PortCheck.bindOnce(address) { return String(cString: strerror(code)) }
        unlink(path)
        return nil
    }

    /// Lets the file's owner and group connect, and nobody else. Does nothing for a TCP address.
    package static func allowGroup(_ url: HostPort, flag: String) throws(ConfigurationError) {
        guard let path = url.socketPath, chmod(path, 0o660) != 0 else { return }
        let reason = String(cString: strerror(errno))
        throw ConfigurationError("\(flag): cannot set the mode of \(path): \(reason)")
    }

    /// - Returns: the error number; nil if a process accepted the connection.
    private static func connectOnce(_ address: SocketAddress) -> Int32? {
        let type = SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue | SOCK_NONBLOCK.rawValue
        let descriptor = socket(AF_UNIX, Int32(type), 0)
        guard descriptor >= 0 else { return errno }
        defer { close(descriptor) }
        return address.withSockAddr { pointer, size in
            connect(descriptor, pointer, socklen_t(size)) == 0 ? nil : errno
        }
    }
}
