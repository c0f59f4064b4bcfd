import Foundation
import Simulation

/// A failing run made smaller, as long as it goes on failing in the same way: without whole classes of
/// faults, then without single deeds (delta debugging, Zeller and Hildebrandt, TSE 2002), and cut off behind
/// the event at which it fails.
struct Minimiser {
    let command: CommandLineOptions
    let seed: UInt64
    private static let secondsMax = 180.0

    struct Schedule {
        var faults: FaultSet
        /// Deeds that it can do without.
        var without: Set<Int>
        var steps: Int?
        /// Done to the cluster in this run; 0 when its process ends before it can tell.
        var deedsLeft = 0
    }

    init(_ command: CommandLineOptions, seed: UInt64) {
        self.command = command
        self.seed = seed
    }

    func run() -> Schedule {
        var best = Schedule(
            faults: command.faults, without: command.deedsLeftOut, steps: command.steps)
        guard let whole = failure(best) else { return best }
        var found = whole
        let deadline = Date().addingTimeInterval(Self.secondsMax)
        /// Takes the smaller run if it fails alike.
        func accepts(_ smaller: Schedule) -> Bool {
            var smaller = smaller
            // What does not fail soon is not worth its whole run.
            if found.event > 0 { smaller.steps = found.event + found.event / 2 + 5_000 }
            guard let failure = failure(smaller), failure.kind == whole.kind else { return false }
            best = smaller
            found = failure
            return true
        }
        for fault in best.faults.classes where Date() < deadline {
            var smaller = best
            smaller.faults.remove(fault)
            _ = accepts(smaller)
        }
        var size = max(1, found.deeds / 2)
        while found.deeds > 0, Date() < deadline {
            var hasShrunk = false
            // The last deeds first: much that came before has often been healed.
            var rest = (0..<found.deeds).filter { !best.without.contains($0) }
            while !rest.isEmpty, Date() < deadline {
                var smaller = best
                smaller.without.formUnion(rest.suffix(size))
                rest.removeLast(min(size, rest.count))
                if accepts(smaller) { hasShrunk = true }
            }
            if size == 1 && !hasShrunk { break }
            size = max(1, size / 2)
        }
        best.deedsLeft = (0..<found.deeds).count { !best.without.contains($0) }
        best.without = best.without.filter { $0 < found.deeds }
        // A crash has no event; its run ends by itself.
        if found.event > 0 { best.steps = found.event }
        return best
    }

    private struct Failure {
        /// 0 when the process ends before it can tell, as `deeds`.
        var event: Int
        var deeds: Int
        /// What failed, without the numbers.
        var kind: String
    }

    /// nil when the run is clean.
    private func failure(_ schedule: Schedule) -> Failure? {
        var words = ["--worker", "--seeds", "1"]
        words += command.arguments(
            seed: seed, faults: schedule.faults, steps: schedule.steps, without: schedule.without)
        var found: RunLine?
        var crash = LastWords()
        let ending = Child.run(words) { line in
            if let run = RunLine(line) { found = run } else { crash.heard(line) }
        }
        guard let found else {
            return Failure(event: 0, deeds: 0, kind: Self.kind(crash.text(ending)))
        }
        guard found.hasFailed else { return nil }
        return Failure(event: found.events, deeds: found.deeds, kind: Self.kind(found.failure))
    }

    /// The words of a failure until its details begin.
    private static func kind(_ failure: String) -> String {
        let words = failure.split(separator: " ").filter { word in
            !word.contains(where: \.isNumber) && word.allSatisfy { $0.isASCII }
        }
        return words.prefix(6).joined(separator: " ")
    }
}
