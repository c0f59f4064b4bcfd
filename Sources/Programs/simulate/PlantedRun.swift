// Built only with the package trait `PlantedBugs`.
#if PlantedBugs

    import Foundation
    import Simulation

    /// Every planted bug, one after the other, over the seeds from the first on until a checker
    /// reports it; then the same seeds without any. A bug that no checker reports is a failure, and
    /// so is a report without a bug. With a table, the seed that showed a bug last time is tried before
    /// the others: when it shows it again, those before it need not run with the bug.
    final class PlantedRun: @unchecked Sendable {
        private let command: CommandLineOptions
        private let first: UInt64
        private let lock = NSLock()
        // Under the lock.
        private var waiting: [(name: String, breaks: String, isSeenByClientsOnly: Bool)]
        private var outcomes: [Outcome] = []
        /// What seeds came to without a bug, and what was wrong.
        private var without: [UInt64: (verdict: RunVerdict, what: String)] = [:]

        struct Outcome {
            var name: String
            var breaks: String
            /// nil: not found.
            var found: PlantedFinding?
            var seconds: Double
        }

        init(_ command: CommandLineOptions) {
            self.command = command
            first = command.seed ?? 1
            waiting = PlantedBugs.all.filter { command.bug == nil || command.bug == $0.name }
        }

        func run() -> Int32 {
            let start = Date()
            let count = waiting.count
            say(
                "planted: commit \(command.commit), \(count) bugs, seeds from \(first), "
                    + "\(command.seedsMax) at most for each")
            inParallel { while self.runNext() {} }
            let found = outcomes.compactMap(\.found)
            let seeds = found.map(\.seedsTaken).max() ?? 0
            inParallel { while self.runNextWithout(seeds) {} }
            let falseAlarms = without.filter { $0.value.verdict == .failed }
            for (seed, run) in falseAlarms.sorted(by: { $0.key < $1.key }) {
                say("FAILED  seed \(seed) without a bug: \(run.what)")
            }
            let undecided = without.values.count { $0.verdict == .unknown }
            let seconds = Int(Date().timeIntervalSince(start))
            say(
                "planted: \(found.count) of \(count) found, the slowest after \(seeds) seeds; of "
                    + "\(without.count) seeds without a bug \(falseAlarms.count) fail and "
                    + "\(undecided) stay undecided; \(seconds) s")
            return found.count == count && falseAlarms.isEmpty ? 0 : 1
        }

        private func inParallel(_ work: @escaping @Sendable () -> Void) {
            let group = DispatchGroup()
            for _ in 0..<(command.jobs ?? ProcessInfo.processInfo.activeProcessorCount) {
                group.enter()
                Thread.detachNewThread {
                    work()
                    group.leave()
                }
            }
            group.wait()
        }

        private func runNext() -> Bool {
            let next = lock.withLock { waiting.isEmpty ? nil : waiting.removeFirst() }
            guard let (name, breaks, isSeenByClientsOnly) = next else { return false }
            let start = Date()
            let found = search(name, byClientsOnly: isSeenByClientsOnly)
            let outcome = Outcome(
                name: name, breaks: breaks, found: found,
                seconds: Date().timeIntervalSince(start))
            lock.withLock { outcomes.append(outcome) }
            say(outcome.line(seedsMax: command.seedsMax))
            return true
        }

        private func search(_ name: String, byClientsOnly: Bool) -> PlantedFinding? {
            if let seeds = command.seedsInTable[name], 1...command.seedsMax ~= seeds {
                let seed = first + UInt64(seeds - 1)
                if let found = search(name, seed..<seed + 1, byClientsOnly) { return found }
                say("seed \(seed) from the table no longer finds \(name)")
            }
            return search(name, first..<first + UInt64(command.seedsMax), byClientsOnly)
        }

        private func search(
            _ name: String, _ seeds: Range<UInt64>, _ byClientsOnly: Bool
        ) -> PlantedFinding? {
            var from = seeds.lowerBound
            let end = seeds.upperBound
            while from < end {
                let words = ["--bug", name, "--seed", "\(from)", "--seeds", "\(end - from)"]
                guard let (seed, what) = runSeeds(words) else { return nil }
                let finding = PlantedFinding(seedsTaken: Int(seed - first) + 1, what: what)
                // What is reported without the bug, too, is not how it was found; nor is what it
                // cannot have led to.
                if !byClientsOnly || finding.isOfReads, isClean(seed) { return finding }
                say("no proof of \(name), seed \(seed): \(what)")
                from = seed + 1
            }
            return nil
        }

        /// Many bugs are found with the same few seeds: each is run once without any.
        private func isClean(_ seed: UInt64) -> Bool {
            let known = lock.withLock { without[seed]?.verdict }
            return (known ?? runWithout(seed)) == .clean
        }

        /// A history that nobody has decided proves nothing, so it is searched for longer then.
        private func runWithout(_ seed: UInt64) -> RunVerdict {
            var verdict = RunVerdict.unknown
            var what = ""
            for effort in [1, Self.longEffort] where verdict == .unknown {
                let failed = runSeeds(
                    ["--seed", "\(seed)", "--seeds", "1"], effort: effort * Int(command.effort)
                ) { verdict = $0.verdict }
                if let failed { (verdict, what) = (.failed, failed.what) }
            }
            if verdict == .unknown {
                say("seed \(seed) without a bug: a history stays undecided, and proves nothing")
            }
            lock.withLock { without[seed] = (verdict, what) }
            return verdict
        }

        /// Times the usual search.
        private static let longEffort = 5

        /// - Returns: false when all seeds that were needed have been run without a bug.
        private func runNextWithout(_ seeds: Int) -> Bool {
            let next = lock.withLock { () -> UInt64? in
                let next = (first..<first + UInt64(seeds)).first { without[$0] == nil }
                // Taken: another thread goes on behind it.
                if let next { without[next] = (RunVerdict.unknown, "") }
                return next
            }
            guard let next else { return false }
            _ = runWithout(next)
            return true
        }

        /// Runs a worker until its first failure.
        ///
        /// - Parameters:
        ///   - effort: times the usual search for an order of a history, which may take as much longer.
        ///   - heard: called with each run that has ended.
        private func runSeeds(
            _ words: [String], effort: Int = 1, heard: (RunLine) -> Void = { _ in }
        ) -> (seed: UInt64, what: String)? {
            var begun: UInt64 = 0
            var failed: (seed: UInt64, what: String)?
            var isUnderWay = false
            var lastWords = LastWords()
            let part = command.part.map { ["--part", $0.rawValue] } ?? []
            let ending = Child.run(
                ["--worker", "--effort", "\(effort)"] + part + words,
                silentSecondsMax: command.silentSecondsMax * Double(max(1, effort))
            ) { line in
                if line.hasPrefix("begin\t"), let seed = UInt64(line.dropFirst(6)) {
                    (begun, isUnderWay) = (seed, true)
                } else if let run = RunLine(line) {
                    isUnderWay = false
                    heard(run)
                    if run.hasFailed { failed = (run.seed, run.failure) }
                } else {
                    lastWords.heard(line)
                }
            }
            if isUnderWay { return (begun, lastWords.text(ending)) }
            return failed
        }
    }

    extension PlantedRun.Outcome {
        func line(seedsMax: Int) -> String {
            let shown = name.padding(toLength: 34, withPad: " ", startingAt: 0)
            guard let found else {
                return "NOT FOUND \(shown) \(breaks): \(seedsMax) seeds, \(Int(seconds)) s"
            }
            return "found     \(shown) \(breaks): \(found.seedsTaken) "
                + "\(found.seedsTaken == 1 ? "seed" : "seeds"), by \(found.checker), "
                + "\(Int(seconds)) s"
        }
    }

#endif
