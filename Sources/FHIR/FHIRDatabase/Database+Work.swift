import FHIRSearch
import ResourceLimits

extension Database {
    /// A view of less work than this is never stopped, so that a request can still audit and report what it has done.
    private static let smallViewWorkMax: Int = 50_000

    /// The work that the current request may still use, in the units of `SearchLimits.workMax`.
    var workLeft: Int {
        guard let values = FHIRContext.current?.values, values.hasWorkLimit,
            let account = values.account
        else { return .max }
        return limits.requestWorkMax - account.work
    }

    /// Throws if the current request has used all its work.
    package func checkWork() throws(FHIRFailure) {
        guard workLeft < 0 else { return }
        throw FHIRFailure(
            wrapping: SearchError(
                .tooCostly,
                "The request is too costly: it has used its limit of \(limits.requestWorkMax) units of work. "
                    + "Split it, or add a parameter that few resources match, such as a patient"))
    }

    /// Charges a run of a view to the current request.
    ///
    /// - Parameter total: of all the runs of the view so far.
    func charge(work: Int, ofViewWith total: Int, to account: RequestAccount?) throws(FHIRFailure) {
        account?.add(work: work)
        if total > min(Self.smallViewWorkMax, limits.requestWorkMax) { try checkWork() }
    }
}
