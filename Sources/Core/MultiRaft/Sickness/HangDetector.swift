/// Decides from regular samples whether a thread is stuck on the disk. It counts samples and not time, so a pause of
/// the whole process is no hang.
package struct HangDetector: Sendable {
    private let samplesToHang: Int
    private let samplesToRecover: Int
    private var operation: Int?
    /// Consecutive samples that found `operation` in flight.
    private var waited = 0
    /// Samples since an operation was last slow.
    private var calm = 0
    package private(set) var isHung = false

    package init(samplesToHang: Int, samplesToRecover: Int) {
        self.samplesToHang = samplesToHang
        self.samplesToRecover = samplesToRecover
    }

    /// - Parameter current: identifies the operation in flight; nil if there is none.
    package mutating func observe(_ current: Int?) {
        waited = current == nil ? 0 : current == operation ? waited + 1 : 1
        operation = current
        // A disk that completes an operation now and then has not recovered.
        calm = waited > max(1, samplesToRecover / 2) ? 0 : calm + 1
        if waited >= samplesToHang {
            (isHung, calm) = (true, 0)
        } else if calm >= samplesToRecover {
            isHung = false
        }
    }
}
