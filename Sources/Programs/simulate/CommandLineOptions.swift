import Simulation

/// What `simulate` was asked to do.
struct CommandLineOptions {
    enum Mode {
        case help
        /// Seeds over all cores, in child processes.
        case batch
        /// A child of a batch: seeds in turn, one line each.
        case worker
        /// One seed in this process, with its trace.
        case one
        #if PlantedBugs
            /// Each planted bug until it is found.
            case planted
        #endif
        /// The recovery matrix instead of seeds.
        case matrix
    }

    struct Mistake: Error, CustomStringConvertible {
        var description: String
    }

    /// Runs this very program again: one with the checks of debug builds finds more.
    static var program: String {
        #if DEBUG
            return "SPINE_CONFIGURATION=quick Cluster/run simulate"
        #else
            return "Cluster/run simulate"
        #endif
    }

    static let usage = """
        usage: simulate [--seeds N] [--seed S] [--faults LIST] [--minutes M] [--jobs J]
                        [--cycles N] [--steps N] [--trace-text] [--trace DIR] [--committed]
                        [--effort N] [--run-seconds N] [--commit TEXT] [--part NAME]
               simulate --matrix [--seeds N] [--only TEXT] [--jobs J] [--trace-text]

          --matrix        the recovery matrix (--seeds: N of its cells; --only: cells that contain TEXT);
                          with --trace-text the first failure in full
          --seeds N       how many seeds, counted from the first; default 16
          --seed S        the first seed; alone, that seed only; default: random
          --faults LIST   `all` (the default), `none`, a list of classes, or `all-CLASS-CLASS`
          --part NAME     run only this part of each seed: `transactions` (over reliable logs,
                          with splits and merges) or `raftTransactions` (over Raft groups)
          --minutes M     run new seeds for M minutes; may be a fraction
          --jobs J        child processes at once; default: the number of cores
          --cycles N      fault and recovery cycles in each run; default 3
          --steps N       maximum number of events in a run
          --without LIST  skip these faults and operator actions, numbered from 0, such as
                          `3,8-15`; a failing run prints the list that it does not need
          --trace-text    print every event of the run (with one seed)
          --trace DIR     use only features in etcd-io/raft's TLA+ specification, and write
                          DIR/SEED-group-N.ndjson for each group (docs/formats/trace.md)
          --committed     run the committed seeds; fail if a fault class never occurs
                          or a rare path is not reached
          --effort N      if a linearizability check is undecided, search N times as long;
                          0 disables the longer search
          --run-seconds N timeout of one run; default \(Int(Child.silentSecondsMax))
          --commit TEXT   printed with each run, so that it can be repeated
        \(plantedUsage)

          Fault classes: \(FaultClass.allCases.map(\.rawValue).joined(separator: " "))
        """

    #if PlantedBugs
        static let plantedUsage = """
              --planted       run each planted bug from seed 1 on until a checker reports it, and the
                              same seeds without one
              --table FILE    with --planted: first try the bug's seed from this table
                              (docs/internals/planted-bugs.md), then others if that one passes
              --seeds-max N   with --planted: maximum seeds for each bug; default \(seedsMaxDefault)
              --bug NAME      enable this planted bug; with --planted, test only this one

            """
        /// A bug that takes more is not found.
        static let seedsMaxDefault = 300
        var seedsMax = CommandLineOptions.seedsMaxDefault
        /// How many seeds each bug took when the table was written.
        var seedsInTable: [String: Int] = [:]
        var bug: String?
    #else
        static let plantedUsage = ""
    #endif

    var mode = Mode.batch
    var seeds: Int?
    var seed: UInt64?
    var faults = FaultSet.all
    var minutes: Double?
    var jobs: Int?
    var cycles = 3
    /// Cells of the matrix that say this.
    var only = ""
    var steps: Int?
    var deedsLeftOut: Set<Int> = []
    var tracesText = false
    /// Where the groups' traces go.
    var traceDirectory: String?
    /// The committed list, with its paths demanded.
    var isCommitted = false
    /// Times the usual search for an order of a history.
    var effort: UInt32 = 1
    var commit = "unknown"
    var part: Simulation.Part?
    var sabotage: Sabotage?
    var stumble: Stumble?
    var silentSecondsMax = Child.silentSecondsMax
    /// A worker takes every n-th seed.
    var stride: UInt64 = 1

    init(_ arguments: [String]) throws(Mistake) {
        var rest = arguments[...]
        while let option = rest.popFirst() {
            switch option {
            case "--help", "-h": mode = .help
            case "--worker": mode = .worker
            case "--one": mode = .one
            case "--matrix": mode = .matrix
            case "--trace-text": tracesText = true
            case "--committed": isCommitted = true
            case "--only": only = try Self.value(&rest, option)
            case "--seeds": seeds = try Self.number(&rest, option)
            case "--seed": seed = try Self.number(&rest, option)
            case "--jobs": jobs = try Self.number(&rest, option)
            case "--cycles": cycles = try Self.number(&rest, option)
            case "--steps": steps = try Self.number(&rest, option)
            case "--stride": stride = try Self.number(&rest, option)
            case "--effort": effort = try Self.number(&rest, option)
            case "--without":
                let text = try Self.value(&rest, option)
                guard let numbers = NumberRanges.parse(text) else {
                    throw Mistake(description: "\(option) \(text) must be a list such as 3,8-15")
                }
                deedsLeftOut = numbers
            case "--trace": traceDirectory = try Self.value(&rest, option)
            case "--commit": commit = try Self.value(&rest, option)
            case "--part":
                let text = try Self.value(&rest, option)
                part = Simulation.Part(rawValue: text)
                if part == nil { throw Mistake(description: "\(option) \(text) is not known") }
            case "--minutes":
                let text = try Self.value(&rest, option)
                guard let value = Double(text), value > 0 else {
                    throw Mistake(description: "\(option) \(text) must be a number of minutes")
                }
                minutes = value
            case "--faults":
                let text = try Self.value(&rest, option)
                guard let value = FaultSet(text) else {
                    throw Mistake(description: "\(option) \(text) names an unknown fault class")
                }
                faults = value
            #if PlantedBugs
                case "--planted": mode = .planted
                case "--table":
                    let file = try Self.value(&rest, option)
                    guard let table = PlantedTable.read(file) else {
                        throw Mistake(
                            description: "\(option) \(file) has no table of bugs and seeds")
                    }
                    seedsInTable = table
                case "--seeds-max": seedsMax = try Self.number(&rest, option)
                case "--bug":
                    let name = try Self.value(&rest, option)
                    guard PlantedBugs.all.contains(where: { $0.name == name }) else {
                        throw Mistake(
                            description: "\(option) \(name) is not the name of a planted bug")
                    }
                    bug = name
            #endif
            case "--sabotage":
                let text = try Self.value(&rest, option)
                sabotage = Sabotage(rawValue: text)
                stumble = Stumble(rawValue: text)
                guard sabotage != nil || stumble != nil else {
                    throw Mistake(description: "\(option) \(text) is not known")
                }
            case "--run-seconds":
                silentSecondsMax = Double(try Self.number(&rest, option) as Int)
            default: throw Mistake(description: "unknown option '\(option)'")
            }
        }
        if tracesText, mode == .batch {
            guard seeds ?? 1 == 1, minutes == nil, !isCommitted else {
                throw Mistake(description: "--trace-text needs a single seed")
            }
            mode = .one
        }
        if part != nil, isCommitted || mode == .matrix || traceDirectory != nil || sabotage != nil {
            throw Mistake(
                description: "--part excludes --committed, --matrix, --trace and --sabotage")
        }
        if isCommitted, mode == .batch, seed != nil || seeds != nil || minutes != nil {
            throw Mistake(description: "--committed has its own list of seeds")
        }
        guard cycles > 0, stride > 0, seeds.map({ $0 > 0 }) ?? true, jobs.map({ $0 > 0 }) ?? true,
            steps.map({ $0 > 0 }) ?? true
        else { throw Mistake(description: "numeric options must be above zero") }
    }

    private static func value(
        _ rest: inout ArraySlice<String>, _ option: String
    ) throws(Mistake) -> String {
        guard let value = rest.popFirst() else {
            throw Mistake(description: "\(option) needs a value")
        }
        return value
    }

    private static func number<T: FixedWidthInteger>(
        _ rest: inout ArraySlice<String>, _ option: String
    ) throws(Mistake) -> T {
        let text = try value(&rest, option)
        guard let number = T(text) else {
            throw Mistake(description: "\(option) \(text) must be a number")
        }
        return number
    }

    func simulation(seed: UInt64) -> SimulationOptions {
        var options = SimulationOptions(
            seed: seed, faults: faults, cycles: cycles, sabotage: sabotage,
            isTraced: traceDirectory != nil)
        options.part = part
        options.deedsLeftOut = deedsLeftOut
        options.historyEffort = Int(effort)
        if let steps {
            options.eventsMax = steps
            options.isCutOff = true
        }
        return options
    }

    /// The options that decide a run, as they are typed.
    func arguments(
        seed: UInt64, faults: FaultSet? = nil, steps: Int? = nil, without: Set<Int>? = nil
    ) -> [String] {
        var words = ["--seed", "\(seed)"]
        let faults = faults ?? self.faults
        if faults != .all { words += ["--faults", faults == .none ? "none" : "\(faults)"] }
        if let part { words += ["--part", part.rawValue] }
        if cycles != 3 { words += ["--cycles", "\(cycles)"] }
        if let steps = steps ?? self.steps { words += ["--steps", "\(steps)"] }
        let without = without ?? deedsLeftOut
        if !without.isEmpty { words += ["--without", NumberRanges.text(without)] }
        if effort != 1 { words += ["--effort", "\(effort)"] }
        if let traceDirectory { words += ["--trace", traceDirectory] }
        if let word = sabotage?.rawValue ?? stumble?.rawValue { words += ["--sabotage", word] }
        #if PlantedBugs
            if let bug { words += ["--bug", bug] }
        #endif
        return words
    }
}
