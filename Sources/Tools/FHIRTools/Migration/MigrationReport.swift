/// Counts and passes on what a migration does and finds.
package final class MigrationReport {
    package struct Summary {
        /// In the source.
        package var resources = 0
        package var versions = 0
        /// By this run.
        package var written = 0
        package var differences = 0
        package var deviations = 0
    }

    enum Finding {
        /// The target lacks or contradicts a version of the source.
        case difference
        /// The current resources are all there, but the target is not an exact copy.
        case deviation
        case remark
    }

    /// `addOnce` drops further findings of a kind.
    private static let distinctMax = 100

    package var summary = Summary()
    let notify: NoticeHandler
    /// May be dropped if it is called often.
    let progress: (String) -> Void
    let status: (String) -> Void
    private var reported: [Finding: Set<String>] = [:]

    package init(
        notify: @escaping NoticeHandler, progress: @escaping (String) -> Void,
        status: @escaping (String) -> Void
    ) {
        (self.notify, self.progress, self.status) = (notify, progress, status)
    }

    func add(_ finding: Finding, _ subject: String, _ message: String) {
        if finding == .difference { summary.differences += 1 }
        if finding == .deviation { summary.deviations += 1 }
        notify(Notice(finding == .difference ? .error : .warning, Origin(file: subject), message))
    }

    func addOnce(_ finding: Finding, _ subject: String, _ message: String) {
        guard reported[finding, default: []].count < Self.distinctMax,
            reported[finding, default: []].insert(subject + message).inserted
        else { return }
        add(finding, subject, message)
    }
}
