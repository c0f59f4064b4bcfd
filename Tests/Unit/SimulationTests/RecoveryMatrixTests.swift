import Simulation
import Testing

@Suite struct RecoveryMatrixTests {
    /// `Tests/Process/Simulation/simulate_test.py` runs them all, optimised.
    @Test func someSetsOfReplicas() throws {
        var matrix = RecoveryMatrix()
        let cells = RecoveryMatrix.cells(.symmetric)
        matrix.run(stride(from: 0, to: cells.count, by: 29).map { cells[$0] })
        print(matrix.summary)
        for (cell, problem) in matrix.problems { Issue.record("\(cell): \(problem)") }
    }
}
