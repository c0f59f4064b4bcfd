import Threading

/// Looks for corruption in the background: scrubs the disk, and compares digests with the other members.
final class IntegrityChecker: NodeComponent {
    let context: NodeContext
    private let stateGuard: StateGuard
    /// nil if scrubbing is switched off.
    private let scrubber: Scrubber?

    init(
        _ context: NodeContext, storage: NodeStorage, stateGuard: StateGuard, trimmer: LogTrimmer
    ) {
        self.context = context
        self.stateGuard = stateGuard
        let configuration = context.configuration
        let environment = Scrubber.Environment(
            stores: storage.stores, engine: storage.engine, log: storage.log, board: context.board,
            exchange: context.mailboxes.digests, stateGuard: stateGuard, trimmer: trimmer,
            metrics: context.metrics, logger: context.logger, path: storage.directory.path,
            keys: storage.directory.keys,
            bytesPerSecond: configuration.scrubBytesPerSecond,
            interval: configuration.scrubInterval)
        scrubber = configuration.scrubBytesPerSecond == 0 ? nil : Scrubber(environment: environment)
    }

    func start(
        transport: PeerTransport, roster: PeerRoster, firstToken: UInt64,
        in threads: ThreadGroup
    ) {
        let exchange = DigestExchange.Environment(
            own: id, stores: stores, mailbox: mailboxes.digests, roster: roster,
            stateGuard: stateGuard, metrics: metrics, reaches: { transport.reaches($0) },
            send: { transport.send(integrity: $0, to: $1) })
        threads.start("spine-digests") {
            DigestExchange(environment: exchange, firstQuestion: firstToken).run()
        }
        if let scrubber { threads.start("spine-scrub") { scrubber.run() } }
    }

    func close() {
        scrubber?.close()
        mailboxes.digests.close()
    }
}
