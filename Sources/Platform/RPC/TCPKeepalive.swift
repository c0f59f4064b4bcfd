import Glibc
import NIOCore
import NIOPosix

/// How the system notices that a client's machine or network has gone without a word: it asks the other end
/// once nothing else is said. HTTP/1.1 has no question of its own, so a quiet watch, or a wait for a lock,
/// would last for ever. etcd's listeners do the same (`NewKeepAliveListener`).
enum TCPKeepalive {
    /// Seconds without a word before the first question…
    static let idleSeconds = 30
    /// …and from each question to the next.
    static let intervalSeconds = 10
    /// Questions without an answer after which the connection is closed.
    static let questionsMax = 3
}

extension ServerBootstrap {
    /// Accepted connections are watched over as `TCPKeepalive` says.
    func childKeepalive() -> ServerBootstrap {
        childChannelOption(.socketOption(.so_keepalive), value: 1)
            .childChannelOption(
                .tcpOption(.init(rawValue: TCP_KEEPIDLE)), value: TCPKeepalive.idleSeconds
            )
            .childChannelOption(
                .tcpOption(.init(rawValue: TCP_KEEPINTVL)), value: TCPKeepalive.intervalSeconds
            )
            .childChannelOption(
                .tcpOption(.init(rawValue: TCP_KEEPCNT)), value: TCPKeepalive.questionsMax)
    }
}
