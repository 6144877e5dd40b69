# A table of visits: grouped means, a logistic regression with a bootstrap, and a figure.
library(data.table)
library(ggplot2)
setDTthreads(1)
set.seed(1)
rows <- 20000
visits <- data.table(clinic = sample(letters, rows, TRUE), age = runif(rows, 20, 90), dose = rexp(rows))
visits[, cured := rbinom(rows, 1, plogis(1 - age / 50 + dose / 2))]
print(visits[, .(share = round(mean(cured), 4)), keyby = clinic])
slopes <- replicate(100, coef(glm(cured ~ age + dose, binomial, visits[sample(rows, replace = TRUE)]))[["dose"]])
print(round(quantile(slopes, c(0.025, 0.975)), 4))
ggsave("slopes.png", ggplot(data.frame(slopes), aes(slopes)) + geom_histogram(bins = 20), width = 5, height = 4)
