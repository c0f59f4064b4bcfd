import FHIRDatabase
import FHIRSearch
import FHIRServer

extension FacadeView {
    /// Whether the view has asked PDS's base for a patient, and will run again with the reply. Further reads of this run
    /// are then wasted. It is false in a partitioned base, where they are lookups that share the round.
    package var willRunAgain: Bool {
        unscreened.registry?.missing.isEmpty == false && unscreened.traits.isAllLocal
    }

    /// Ends such a run. No caller gets the error. A view that looks up further patients must not call it before the last.
    package func endIfRunningAgain() throws(FHIRFailure) {
        guard willRunAgain else { return }
        throw FHIRFailure(.unavailable(reason: "the patient has not been looked up yet"))
    }
}
